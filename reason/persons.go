package reason

// Refusals that concern persons, their keys and their consents. They are never on the log.
const (
	BadPersonSignature Code = 820
	ApprovalMismatch   Code = 821
	ApprovalExpired    Code = 822
	KeyNotCommitted    Code = 823
	NotThePinnedPerson Code = 824
	KeyChangeUnsigned  Code = 825
	ConsentNotCurrent  Code = 826
	BadLoginProof      Code = 827

	BadPersonData    Code = 830
	UnknownPerson    Code = 831
	PersonSuspended  Code = 832
	PhoneTaken       Code = 833
	PersonKeyTaken   Code = 834
	UnknownPersonKey Code = 835
	PersonKeyLimit   Code = 836
	KeyCoolingOff    Code = 837
	RecordMismatch   Code = 838
	PersonChanged    Code = 839
	PseudonymExists  Code = 840
	UnknownApp       Code = 841
	BadGroup         Code = 849

	RegistryStale     Code = 850
	WithdrawalPending Code = 851
)

var persons = []Reason{
	{BadPersonSignature, "bad-person-signature", "The signature of a card or passkey does not match the message."},
	{ApprovalMismatch, "approval-mismatch", "The person approved another login or another consent."},
	{ApprovalExpired, "approval-expired", "The approval has expired. Start the login again."},
	{KeyNotCommitted, "key-not-committed", "The key is not part of the person's commitment on the ledger."},
	{NotThePinnedPerson, "not-the-pinned-person", "The login proof names another DID than the one that the app pinned."},
	{KeyChangeUnsigned, "key-change-unsigned", "The person signed with a new key that no pinned key has endorsed."},
	{ConsentNotCurrent, "consent-not-current", "The consent is unknown, altered, withdrawn or expired."},
	{BadLoginProof, "bad-login-proof", "The login proof is malformed or too large."},
	{BadPersonData, "bad-person-data", "A phone number, claim, key or DID is malformed."},
	{UnknownPerson, "unknown-person", "No such person is enrolled, or the person has been erased."},
	{PersonSuspended, "person-suspended", "The operator has suspended the person."},
	{PhoneTaken, "phone-taken", "The phone number or id is enrolled with another key, other claims or other groups."},
	{PersonKeyTaken, "person-key-taken", "The key is already in use as a login key or a pseudonym."},
	{UnknownPersonKey, "unknown-person-key", "The key does not belong to the person."},
	{PersonKeyLimit, "person-key-limit", "A person has at most eight keys, and a key cannot remove itself."},
	{KeyCoolingOff, "key-cooling-off", "Use another key, or wait until this key's cooling-off period ends."},
	{RecordMismatch, "record-mismatch", "The operator's record of the person does not match the commitment on the ledger."},
	{PersonChanged, "person-changed", "Another request changed the person at the same time. Try again."},
	{PseudonymExists, "pseudonym-exists", "The person has another pseudonym in this contract. Withdraw it first."},
	{UnknownApp, "unknown-app", "No app with this id is registered on the ledger."},
	{BadGroup, "bad-group", "A group's name is malformed, or a person would be in too many groups."},
	{RegistryStale, "registry-stale", "The service's verified copy of the ledger is too old, because no node is reachable."},
	{WithdrawalPending, "withdrawal-pending", "The change is in effect at the operator but not yet on the ledger. The service keeps retrying."},
}
