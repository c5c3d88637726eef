package reason

// Reasons about the readers of a private channel (1780-1799).
const (
	ReaderCredential Code = 1780
	NotAReader       Code = 1781
)

var readers = []Reason{
	{ReaderCredential, "reader-credential", "The channel is private, and the request has no valid credential for it; pass --reader KEY."},
	{NotAReader, "not-a-reader", "The private channel does not list this key as a reader."},
}
