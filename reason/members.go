package reason

// Reasons about member sets (340-349).
const (
	MemberSetNotNext    Code = 340
	MemberSetStep       Code = 341
	MemberSetQuorum     Code = 342
	MemberReused        Code = 343
	MemberKeyReused     Code = 344
	MemberUnregistered  Code = 345
	MemberSetSignatures Code = 346
	MemberConsent       Code = 347
	MemberSetAlone      Code = 348
	MemberSetUnknown    Code = 349
)

var members = []Reason{
	{MemberSetNotNext, "member-set-not-next", "The member set is not the successor of the current one. Create it again from the current set."},
	{MemberSetStep, "member-set-step", "A new member set can add, remove, replace or rekey only one member."},
	{MemberSetQuorum, "member-set-quorum", "The quorum must be more than two thirds of the members, and at most all of them."},
	{MemberReused, "member-reused", "A member's number and name cannot be reused."},
	{MemberKeyReused, "member-key-reused", "A key in the member set has had another purpose or owner. Generate a new one."},
	{MemberUnregistered, "member-unregistered", "A member must be registered as an organisation with the same name and the member role."},
	{MemberSetSignatures, "member-set-signatures", "The member set is not signed by a quorum of the old and of the new set, or a signature does not verify."},
	{MemberConsent, "member-consent", "The new or rekeyed member has not signed the member set."},
	{MemberSetAlone, "member-set-alone", "A channel cannot change between one member and several. Bootstrap a new channel."},
	{MemberSetUnknown, "member-set-unknown", "No signed chain leads from the trusted member set to this one."},
}
