package reason

// Reasons about the channels of a consortium (360-369).
const (
	ChannelNameTaken     Code = 360
	ChannelMemberUnknown Code = 361
	ChannelConsent       Code = 362
	ChannelKnown         Code = 363
	NotTheMainChannel    Code = 364
	TooManyChannels      Code = 365
	ChannelNotCreated    Code = 366
	ChannelProof         Code = 367
	MainProof            Code = 368
	MainProofOld         Code = 369
)

var channels = []Reason{
	{ChannelNameTaken, "channel-name-taken", "The consortium has a channel of this name already; choose another."},
	{ChannelMemberUnknown, "channel-member-unknown", "A channel's members must be active organisations of the main channel."},
	{ChannelConsent, "channel-consent", "Too few admins of a member have signed their consent to the new channel."},
	{ChannelKnown, "channel-known", "A channel with this genesis exists already."},
	{NotTheMainChannel, "not-the-main-channel", "Channels can be created only on the main channel."},
	{TooManyChannels, "too-many-channels", "The consortium has reached its limit of channels."},
	{ChannelNotCreated, "channel-not-created", "The main channel has no record of a channel with this name, genesis block and members."},
	{ChannelProof, "channel-proof", "The channel proof is inconsistent."},
	{MainProof, "main-proof", "The proof does not verify under the members of the main channel that this channel knows."},
	{MainProofOld, "main-proof-old", "The proof from the main channel is too old, or this channel already has a newer one."},
}
