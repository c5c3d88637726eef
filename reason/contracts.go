package reason

import "fmt"

// Contracts (700-799).
var (
	UnknownContract = code(700, "unknown-contract",
		"No contract with this name is deployed. See quorate contract list.")
	ContractPaused = code(701, "contract-paused",
		"The members have paused the contract. Its values and queries are still available.")
	UnknownCommand = code(702, "unknown-command",
		"The contract has no such command or query. See quorate contract show.")
	BadArguments = code(703, "bad-arguments",
		"The arguments or parameters do not match the contract's declaration.")
	OutOfWork = code(704, "out-of-work",
		"The call, query or proposal needs more work than its limit allows.")
	ContractFailed = code(705, "contract-failed",
		"The contract stopped with a run-time error or exceeded a limit.")
	NotASigner = code(710, "not-a-signer",
		"A signer of the call is a registered key that cannot call contracts, or a device that is revoked, suspended, retired or expired.")
	BadCallSignature = code(711, "bad-call-signature",
		"A detached signature does not match the call.")
	CallExpired = code(712, "call-expired",
		"The signed call has expired.")
	CallRepeated = code(713, "call-repeated",
		"The signed call has already been executed.")
	WrongSubmitter = code(714, "wrong-submitter",
		"The call was signed for submission by another organisation.")
	CallNotAllowed = code(715, "call-not-allowed",
		"The service key has no right to this contract or command. Its admins can give one with quorate org key update.")
	NotAppointable = code(720, "not-appointable",
		"Only a service key, a device whose status is good or a bare key can have a role.")
	NotAppointed = code(721, "not-appointed",
		"The organisation has not given the key this role.")
	TooManyRoles = code(722, "too-many-roles",
		"The organisation has given the key too many roles in this contract.")
	AppointmentQuota = code(723, "appointment-quota",
		"The organisation has too little work left in this UTC day to give a role or a call right.")
	NotACaller = code(724, "not-a-caller",
		"The key is not a service key with the right call. See quorate org key list.")
	BadRightChange = code(725, "bad-right-change",
		"The key's right does not list a command to remove, or would list more than 32. To narrow a right to all commands, remove the contract and add the commands to keep.")
	UnknownSource = code(730, "unknown-source",
		"A part of the contract's source is not stored on the ledger.")
	BadContract = code(731, "bad-contract",
		"The contract's source is too large or does not compile.")
	ContractChanged = code(732, "contract-changed",
		"The deployment does not follow the contract's current version, or changes nothing.")
	WorkQuota = code(750, "work-quota",
		"The organisation has used up its work for this UTC day.")
	NotAValue = code(751, "not-a-value",
		"The receipt does not prove a value of this contract and key.")
	ValueReplaced = code(752, "value-replaced",
		"A later call has overwritten the value.")
)

// Refusals by a contract (1000-1255).
var (
	// ContractRefused plus a contract's own code is the verdict on a call that the contract refused.
	ContractRefused = code(1000, "refused",
		"The contract refused the call. The code is 1000 plus the contract's own code N, and is shown as refused-N.")
)

// Sealed values (1760-1779).
var (
	BadSealedValue = code(1760, "bad-sealed-value",
		"The sealed value is malformed, too large or incomplete, or was sealed for another context.")
	NoEncryptionKey = code(1761, "no-encryption-key",
		"The organisation has no valid encryption key. It can publish one with `quorate contract sealed key rotate`.")
	NotARecipient = code(1762, "not-a-recipient",
		"The value is not sealed to any of the given encryption keys.")
	CommitmentMismatch = code(1763, "commitment-mismatch",
		"What the sender encrypted does not match its commitment. `quorate contract sealed prove` shows this to others.")
	BadSealedProof = code(1764, "bad-sealed-proof",
		"The proof shows neither the content of this sealed value nor a mismatch.")
)

// Refusal returns a contract's own code, and false if c is not a refusal by a contract.
func (c Code) Refusal() (uint8, bool) {
	if c < ContractRefused || c > ContractRefused+255 {
		return 0, false
	}
	return uint8(c - ContractRefused), true
}

func contractRefusal(c Code) Reason {
	return Reason{c, fmt.Sprintf("refused-%d", c-ContractRefused), "The contract refused the call."}
}
