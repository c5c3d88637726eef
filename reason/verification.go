package reason

// Offline verification (400-469).
var (
	BadPolicy = code(400, "bad-policy",
		"The trust policy file is malformed or unsupported.")
	BadProofFile = code(401, "bad-proof-file",
		"The file is not a tlog-proof in canonical encoding.")
	BadCheckpoint = code(402, "bad-checkpoint",
		"The checkpoint inside the proof is not a valid signed note.")
	WrongOrigin = code(403, "wrong-origin",
		"The checkpoint does not belong to the trust policy's channel.")
	NoLogSignature = code(404, "no-log-signature",
		"No log key of the policy signed the checkpoint.")
	QuorumNotReached = code(405, "quorum-not-reached",
		"Fewer members than the quorum validly cosigned the checkpoint.")
	DuplicateCosigner = code(406, "duplicate-cosigner",
		"One member's cosignature appears more than once.")
	NotIncluded = code(407, "not-included",
		"The inclusion proof does not lead from the entry to the checkpoint's root.")
	BadExtra = code(408, "bad-extra",
		"The proof's extra data does not decode.")
	NotAPublication = code(409, "not-a-publication",
		"The proved entry is not the publication of a certificate.")
	WrongCertificate = code(410, "wrong-certificate",
		"The proved entry publishes a different certificate.")
	BadCertificateFile = code(411, "bad-certificate-file",
		"The file must contain one PEM or DER certificate, optionally followed by its chain.")
	EpochNotLast = code(420, "epoch-not-last",
		"A status proof must prove the last entry of its checkpoint.")
	NotAnEpoch = code(421, "not-an-epoch",
		"The entry that the status proof proves is not an epoch entry.")
	EpochMismatch = code(422, "epoch-mismatch",
		"The epoch entry does not match its position in the log.")
	WrongChunk = code(423, "wrong-chunk",
		"The status chunk does not cover this log index.")
	BadChunk = code(424, "bad-chunk",
		"The status chunk does not have 256 bytes.")
	ChunkNotInRoot = code(425, "chunk-not-in-root",
		"The path from the status chunk does not lead to the epoch's status root.")
	IndexNotCovered = code(426, "index-not-covered",
		"The status proof is older than this log entry. Fetch a newer one.")
	BadCause = code(427, "bad-cause",
		"The entry named as the cause of the status does not prove it.")
	NoStatus = code(428, "no-status",
		"The log entry is not a publication, so it has no status.")
	ReceiptMismatch = code(429, "receipt-mismatch",
		"The receipt and the status proof refer to different log entries.")
	Stale = code(430, "stale",
		"The status is too old. Fetch a newer one.")
	FromTheFuture = code(431, "from-the-future",
		"The cosignature times are ahead of this machine's clock.")
	StatusNotChecked = code(432, "status-not-checked",
		"The certificate was published, but its current status was not checked.")
	UnknownCertificate = code(433, "unknown-certificate",
		"Members report that this certificate is not published. Absence cannot be proved.")
	RevokedCertificate = code(434, "revoked",
		"The certificate is revoked.")
	SuspendedCert = code(435, "suspended",
		"The certificate is suspended.")
	BeforeValidity = code(436, "not-yet-valid",
		"The certificate is not valid yet.")
	AfterValidity = code(437, "validity-ended",
		"The certificate has expired.")
	BadMemberSet = code(438, "bad-member-set",
		"A member-set document does not decode or does not follow from the one before.")
	PolicyBreaksQuorum = code(439, "policy-breaks-quorum",
		"The policy's quorum is not more than two thirds of its members.")
	AnswerNotTrusted = code(440, "answer-not-trusted",
		"The node's response does not match the request, or does not verify.")
	CauseStatusMismatch = code(441, "cause-status-mismatch",
		"The proved cause and the status chunk give different statuses.")
	PolicyExpired = code(442, "policy-expired",
		"The trust policy has expired. Run quorate policy fetch with a fingerprint that two members have confirmed.")
	PolicyUnnamed = code(443, "policy-unnamed",
		"The trust policy does not name its member set, so it cannot be updated. Run quorate policy fetch.")
	MemberSetNotCurrent = code(444, "member-set-not-current",
		"There is no proof that the last member set took effect. Run quorate policy update --member-sets to get one.")
	PolicyNotConfirmed = code(445, "policy-not-confirmed",
		"The trust policy is not the one that was confirmed.")
	NotPostQuantum = code(446, "not-post-quantum",
		"The trust policy is post-quantum, but the proof has no ML-DSA cosignature. Fetch the proof again with this policy.")
	HandoverUnproved = code(447, "handover-unproved",
		"The earlier members have not cosigned a change of members with ML-DSA, so a post-quantum trust policy cannot follow it.")
	ClassicalOnly = code(448, "classical-only",
		"This program does not work with a post-quantum trust policy. Give it the classical one.")
	BadSnapshotFile = code(450, "bad-snapshot-file",
		"The status snapshot is malformed or truncated.")
	WrongStatusRoot = code(451, "wrong-status-root",
		"The snapshot's chunks do not match its status root.")
	BadAbsence = code(452, "bad-absence",
		"The statement of absence is malformed, refers to another tree, or has an invalid signature.")
	BadOCSPAnswer = code(460, "bad-ocsp-answer",
		"The OCSP answer is not strict DER, is about another certificate, or repeats another nonce.")
	OCSPNotAnswered = code(461, "ocsp-not-answered",
		"The OCSP responder returned an error. Try another responder, or retry later.")
	NotAResponder = code(462, "not-a-responder",
		"The OCSP response is not signed by a current member's responder key.")
	NoEvidence = code(463, "no-evidence",
		"The status is indeterminate: there is no proof, and too few members have reported it.")
	PeerCertificate = code(464, "peer-certificate",
		"A peer must present exactly one self-issued certificate.")
	PeerName = code(465, "peer-name",
		"The peer's certificate does not contain the expected name.")
	PeerUsage = code(466, "peer-usage",
		"The peer's certificate is not for this side of a TLS connection.")
	ReportUnfinished = code(467, "report-unfinished",
		"The key is blocklisted, but it has more certificates than one report revokes. Some of them may still be good.")
)

// Audits (470-489).
var (
	SplitView = code(470, "split-view",
		"A quorum signed two checkpoints with conflicting histories.")
	WentBack = code(471, "went-back",
		"A node shows an older log than it has shown before.")
	NodeSilent = code(472, "node-silent",
		"A node does not answer.")
	NodeBehind = code(473, "node-behind",
		"A node's checkpoint is too far behind the others.")
	CheckpointRefused = code(474, "checkpoint-refused",
		"A node shows a checkpoint that the policy does not trust.")
	EntriesRefused = code(475, "entries-refused",
		"A node returned entries that do not match the cosigned log.")
	AgainstRules = code(476, "against-rules",
		"The log accepted an operation that the rules reject.")
	RefusedAgainstRules = code(477, "refused-against-rules",
		"The log rejected a valid operation, or gave the wrong reason.")
	OtherEffects = code(478, "other-effects",
		"The log records different effects for an operation than the rules produce.")
	HeaderUnsigned = code(479, "header-unsigned",
		"No member's block key signed the header of a block.")
	WrongGood = code(480, "wrong-good",
		"An OCSP responder answered good for a certificate that is not good on the log.")
	WrongAnswer = code(481, "wrong-answer",
		"An OCSP responder's answer differs from the log.")
	AnswerRefused = code(482, "answer-refused",
		"A responder's answer does not verify, or is older than allowed.")
	WrongStatusProof = code(483, "wrong-status-proof",
		"A node's status proof does not verify, or is older than the checkpoint that it showed.")
	CosignaturesOld = code(484, "cosignatures-old",
		"Too few members have renewed their cosignatures, so the current state cannot be proved.")
	MemberSilent = code(485, "member-silent",
		"A member has not cosigned within the allowed time.")
	PolicyExpiring = code(486, "policy-expiring",
		"The auditor's policy file expires soon; renew it with quorate policy update.")
	OtherMemberSets = code(487, "other-member-sets",
		"A node returned signed member sets that differ from those on the log.")
	LogDoesNotFold = code(488, "log-does-not-fold",
		"A quorum cosigned entries that no correct execution produces. Later entries cannot be validated.")
	CopyDamaged = code(489, "copy-damaged",
		"The auditor's copy of the log is damaged. Start a new one in another directory.")
)

// Log numbers (490-499).
var (
	EpochOfLaterLog = code(490, "epoch-of-later-log",
		"The epoch entry belongs to a later log of the channel than the checkpoint.")
)

// Gateways (950-979).
var (
	PeerNoCertificate = code(950, "peer-no-certificate",
		"The proxy did not pass exactly one readable client certificate.")
	PeerNotPublished = code(951, "peer-not-published",
		"The peer's certificate is not on the ledger.")
	PeerRevoked = code(952, "peer-revoked",
		"The peer's certificate, or its device's identity, is revoked.")
	PeerSuspended = code(953, "peer-suspended",
		"The peer's certificate, or its device's identity, is suspended.")
	PeerOutsideValidity = code(954, "peer-outside-validity",
		"The peer's certificate has expired or is not valid yet.")
	PeerNotAllowed = code(955, "peer-not-allowed",
		"No rule of the gateway admits the peer.")
	PeerDeactivated = code(956, "peer-deactivated",
		"The holder's activation of the device is suspended or revoked.")
	PeerBacklog = code(957, "peer-backlog",
		"An IPsec peer has left too many of the security gateway's requests waiting. It can connect again.")
	TrustStoreNotCA = code(960, "trust-store-not-ca",
		"Only CA certificates belong in a trust store, because nothing there is checked for revocation. Use forward auth for self-issued certificates.")
	TrustStoreUnregistered = code(961, "trust-store-unregistered",
		"The first certificate of the chain is not a CA that is registered on the ledger.")
	PeerHandshakeFailed = code(962, "peer-handshake-failed",
		"The peer did not complete a TLS handshake with a client certificate in time.")
	PeerConnectionLimit = code(963, "peer-connection-limit",
		"The device opened more connections than the gateway allows, so the gateway closed its oldest one.")
	BackendUnreachable = code(964, "backend-unreachable",
		"The gateway admitted the peer, but could not connect to the service behind it.")
	ProxyNotAuthenticated = code(965, "proxy-not-authenticated",
		"The forward-auth request did not come from an authenticated proxy.")
	PeerLookupFailed = code(966, "peer-lookup-failed",
		"A light gateway could not get verified records of the peer's certificate from any node.")
	PeerLookupLimit = code(967, "peer-lookup-limit",
		"A light gateway has reached its limit on lookups of certificates that it does not know yet.")
)

// 5G slices (1300-1339).
var (
	OfferInvalid = code(1300, "offer-invalid",
		"The offer is malformed, or its terms are invalid or were altered.")
	AnchorInvalid = code(1301, "anchor-invalid",
		"The certificates cannot be a trust anchor of this PLMN.")
	SBIMalformed = code(1302, "sbi-malformed",
		"The request is malformed, or its receiver could read it in another way than the gate.")
	SBITooLarge = code(1303, "sbi-too-large",
		"The request's body is larger than the gate accepts.")
	SliceViewStale = code(1304, "slice-view-stale",
		"The local view of the ledger is older than the maximum age.")
	NotSEPP = code(1305, "not-sepp",
		"The peer's certificate is not that of a SEPP, or names no PLMN.")
	NoAnchor = code(1306, "no-anchor",
		"The peer's certificate was not issued by a trust anchor of every PLMN that it names.")
	SEPPNotGood = code(1307, "sepp-not-good",
		"The peer's certificate is unpublished, revoked, suspended or outside its validity period.")
	NoLink = code(1308, "no-link",
		"There is no such link, or it has not begun.")
	LinkStopped = code(1309, "link-stopped",
		"Every link with the peer is suspended, blocked or has ended.")
	WrongPLMN = code(1310, "wrong-plmn",
		"The request names a PLMN that is not its sender's or its receiver's.")
	PathNotLinked = code(1311, "path-not-linked",
		"No active link permits this API in this direction.")
	SliceNotLinked = code(1312, "slice-not-linked",
		"No single active link has this API and all slices that the request names.")
	SliceMissing = code(1313, "slice-missing",
		"The operation must name its slice, and the request names none.")
	NoRouteToPLMN = code(1314, "no-route-to-plmn",
		"The gate has no address for the PLMN that the request is for.")
	SEPPNotReachable = code(1315, "sepp-not-reachable",
		"The gate could not pass the request on to the next SEPP.")
	OperationUnknown = code(1316, "operation-unknown",
		"The gate does not know this operation, so it cannot tell which slice the request is for.")
	ResourceUnknown = code(1317, "resource-unknown",
		"The gate has no record that this partner created the session or subscription.")
	TooManyResources = code(1318, "too-many-resources",
		"The partner has as many sessions and subscriptions as the gate records for it.")
	AnswerWithheld = code(1319, "answer-withheld",
		"The gate withheld the answer, because it could not attribute it to a linked slice.")
)
