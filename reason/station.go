package reason

// Refusals by a line station, and of certificate requests in a batch.
const (
	StationTokenRefused Code = 925
	NoIssuingKey        Code = 926
	SerialDiffers       Code = 927
	ClockWrong          Code = 928
	NotStored           Code = 929
)

var stations = []Reason{
	{StationTokenRefused, "station-token-refused", "The client's token is missing or unknown. See quorate batch station client list."},
	{NoIssuingKey, "no-issuing-key", "A certificate request (CSR) needs a registered CA and its key. Name them, or send a self-issued certificate."},
	{SerialDiffers, "serial-differs", "The certificate or CSR names another serial than the request. Check which board is on the fixture."},
	{ClockWrong, "clock-wrong", "The station's clock is wrong, so it signs nothing. Set the clock."},
	{NotStored, "not-stored", "The station cannot write to its disk. Free some space, and send the same request again."},
}
