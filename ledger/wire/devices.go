package wire

// MaxDevices bounds the devices of one request.
const MaxDevices = 256

// DeviceIDs asks for the current state of devices.
type DeviceIDs struct {
	// IDs has 1 to MaxDevices hashes in hex. Each is the id of a key record, a device hash, or the SHA-256 of a
	// certificate in an unproven key record. A device hash stands for the key that the device has now.
	IDs []string `json:"ids"`
}

// Devices answers DeviceIDs, in the same order.
type Devices struct {
	Devices []DeviceState `json:"devices"`
}

// DeviceState has the proofs of one device's state. The node reports that they are complete, and that is not proved.
type DeviceState struct {
	// the identity certificates over the key, oldest first; empty if not published
	Certificates []ProvedEntry `json:"certificates"`
	Lifecycle    *ProvedEntry  `json:"lifecycle,omitempty"`  // the last lifecycle event, which names the holder
	Activation   *ProvedEntry  `json:"activation,omitempty"` // the holder's activation
}

// ProvedEntry is a log entry in its shortest verifiable form.
type ProvedEntry struct {
	Receipt     string `json:"receipt"`                // a C2SP tlog-proof
	Certificate []byte `json:"certificate,omitempty"`  // the DER that the entry publishes, which the receipt leaves out
	StatusProof string `json:"status_proof,omitempty"` // of a certificate or an activation
}
