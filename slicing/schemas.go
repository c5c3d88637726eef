package slicing

import "strings"

// A schema lists what a request for an operation may have. The gate refuses any other name, because it cannot know what
// the receiver would select by it. The names are those of the OpenAPI files of 3GPP Release 18.
//
// A name belongs here only if it cannot select a slice, a network, an API or another subscriber's data, or if fields.go
// reads it.
type schema struct {
	query map[string]bool // the parameters
	body  map[string]bool // the members of the outermost object, or the parameters of a form
	// required is a place, such as "body.scope", without which a lenient receiver might select everything.
	required string
	// slice lists places, of which at least one must name a slice or a shared function. It is empty if the operation
	// is about a subscriber, or takes its slice from its Resource.
	slice string
}

// names returns the set of the words in a list.
func names(list string) map[string]bool {
	set := map[string]bool{}
	for name := range strings.FieldsSeq(list) {
		set[name] = true
	}
	return set
}

// allows reports whether a query or a body may have a name.
func (s schema) allows(place, name string) bool {
	if place == "query" {
		return s.query[name]
	}
	return s.body[name]
}

// passedHeaders are the headers that the gate passes on with a request, apart from those of delegated discovery. The
// others could have an SCP or a producer act on something else than the gate has checked, as 3gpp-Sbi-Routing-Binding
// and X-Http-Method-Override do, or ask for an answer that the gate cannot read.
var passedHeaders = names(`
	Accept Authorization Cache-Control Content-Length Content-Type Date If-Match If-Modified-Since If-None-Match
	User-Agent Via 3gpp-Sbi-Access-Scope 3gpp-Sbi-Callback 3gpp-Sbi-Client-Credentials 3gpp-Sbi-Correlation-Info
	3gpp-Sbi-Interplmn-Purpose 3gpp-Sbi-Lci 3gpp-Sbi-Max-Forward-Hops 3gpp-Sbi-Max-Rsp-Time 3gpp-Sbi-Message-Priority
	3gpp-Sbi-N32-Handshake-Id 3gpp-Sbi-Notification-Correlation 3gpp-Sbi-Oci 3gpp-Sbi-Originating-Network-Id
	3gpp-Sbi-Origination-Timestamp 3gpp-Sbi-Request-Info 3gpp-Sbi-Retry-Info 3gpp-Sbi-Sender-Timestamp
	3gpp-Sbi-Target-Apiroot`)

// PDU sessions (3GPP TS 29.502 clause 6.1.6.2). Left out are references to other sessions, such as oldPduSessionRef,
// addresses that the home network would call, such as pcfUeCallbackInfo, and the N4 messages of an intermediate SMF.
var (
	createSession = schema{
		body: names(`
			supi unauthenticatedSupi pei pduSessionId dnn selectedDnn sNssai altSnssai hplmnSnssai vsmfId ismfId
			servingNetwork requestType epsBearerId pgwS8cFteid vsmfPduSessionUri ismfPduSessionUri vcnTunnelInfo
			icnTunnelInfo n9ForwardingTunnelInfo additionalCnTunnelInfo anType additionalAnType ratType ueLocation
			ueTimeZone addUeLocation gpsi n1SmInfoFromUe unknownN1SmInfo supportedFeatures hPcfId pcfId pcfGroupId
			pcfSetId hoPreparationIndication selMode alwaysOnRequested udmGroupId routingIndicator hNwPubKeyId
			epsInterworkingInd vSmfServiceInstanceId iSmfServiceInstanceId recoveryTime roamingChargingProfile
			chargingId smfChargingId oldPduSessionId epsBearerCtxStatus amfNfId guami maxIntegrityProtectedDataRateUl
			maxIntegrityProtectedDataRateDl cpCiotEnabled cpOnlyInd invokeNef maRequestInd maNwUpgradeInd dnaiList
			presenceInLadn secondaryRatUsageInfo smallDataRateStatus apnRateStatus dlServingPlmnRateCtl upSecurityInfo
			vplmnQos redundantPduSessionInfo satelliteBackhaulCat upipSupported upCnxState disasterRoamingInd
			pduSetSupportInd ecnMarkingCongestionInfoStatus`),
		slice: "body.sNssai",
	}
	modifySession = schema{
		body: names(`
			requestIndication pei vcnTunnelInfo icnTunnelInfo additionalCnTunnelInfo servingNetwork anType
			additionalAnType ratType ueLocation ueTimeZone addUeLocation pauseCharging pti n1SmInfoFromUe
			unknownN1SmInfo qosFlowsRelNotifyList qosFlowsVsmfRejectedList qosFlowsNotifyList NotifyList epsBearerId
			hoPreparationIndication revokeEbiList cause ngApCause 5gMmCauseValue alwaysOnRequested epsInterworkingInd
			secondaryRatUsageReport secondaryRatUsageInfo anTypeCanBeChanged maReleaseInd maNwUpgradeInd maRequestInd
			unavailableAccessInd presenceInLadn vsmfPduSessionUri vsmfId vSmfServiceInstanceId ismfPduSessionUri
			ismfId iSmfServiceInstanceId dlServingPlmnRateCtl dnaiList supportedFeatures roamingChargingProfile
			moExpDataCounter vplmnQos securityResult upSecurityInfo amfNfId guami secondaryRatUsageDataReportContainer
			satelliteBackhaulCat maxIntegrityProtectedDataRateUl maxIntegrityProtectedDataRateDl upCnxState altSnssai
			disasterRoamingInd pduSetSupportInd ecnMarkingCongestionInfoStatus`),
	}
	releaseSession = schema{
		body: names(`
			cause ngApCause 5gMmCauseValue ueLocation ueTimeZone addUeLocation secondaryRatUsageReport
			secondaryRatUsageInfo`),
	}
	transferData    = schema{body: names(`moData moExpDataCounter ueLocation`)}
	retrieveSession = schema{body: names(`smallDataRateStatusReq pduSessionContextType`)}
)

// The NRF and the NSSF (3GPP TS 29.510 and TS 29.531). Left out are other ways to select slices, such as complex-query
// and nsi-list, requests for complete profiles, and the parameters for functions that no operation reaches.
var (
	discover = schema{
		query: names(`
			target-nf-type requester-nf-type requester-nf-instance-id requester-nf-instance-fqdn service-names
			target-plmn-list requester-plmn-list target-nf-instance-id target-nf-set-id target-nf-service-set-id
			hnrf-uri nrf-disc-uri snssais additional-snssais requester-snssais plmn-specific-snssai-list dnn tai
			preferred-tai supi gpsi routing-indicator home-pub-key-id group-id-list pgw-ind preferred-pgw-ind pgw
			access-type rat-type preferred-locality preferred-nf-instances preferred-api-versions supported-features
			required-features requester-features limit max-payload-size max-payload-size-ext exclude-nfinst-list
			exclude-nfservinst-list exclude-nfserviceset-list exclude-nfset-list`),
		required: "query.target-nf-type",
		slice:    "query.snssais query.plmn-specific-snssai-list query.target-nf-type",
	}
	requestToken = schema{
		body: names(`
			grant_type nfInstanceId nfType targetNfType scope targetNfInstanceId requesterPlmn requesterPlmnList
			requesterSnssaiList requesterFqdn targetPlmn targetSnssaiList targetNfSetId targetNfServiceSetId
			hnrfAccessTokenUri`),
		required: "body.scope",
		slice:    "body.targetSnssaiList body.scope",
	}
	subscribeAtNRF = schema{
		body: names(`
			nfStatusNotificationUri reqNfInstanceId subscrCond validityTime reqNotifEvents plmnId notifCondition
			reqNfType reqNfFqdn reqSnssais reqPlmnList requesterFeatures hnrfUri preferredLocality`),
		slice: "body.subscrCond",
	}
	selectSlice = schema{
		query: names(`nf-type nf-id slice-info-request-for-pdu-session snssai home-plmn-id tai supported-features`),
		slice: "query.slice-info-request-for-pdu-session",
	}
)

// Authentication (3GPP TS 29.509 clause 6.1.6.2). Left out is traceData, which has an address for the home network to
// call.
var (
	authenticate = schema{
		body: names(`
			supiOrSuci servingNetworkName resynchronizationInfo pei udmGroupId routingIndicator cellCagInfo n5gcInd
			supportedFeatures nswoInd disasterRoamingInd aun3Ind`),
	}
	confirmAKA  = schema{body: names(`resStar supportedFeatures`)}
	continueEAP = schema{body: names(`eapPayload supportedFeatures`)}
)

// Subscriber data (3GPP TS 29.503 clause 6.1). Left out are the data for other networks, such as adjacent-plmns, and
// the data that subscribers share.
var (
	getDataSets = schema{
		query:    names(`dataset-names plmn-id single-nssai dnn disaster-roaming-ind supported-features`),
		required: "query.dataset-names",
	}
	getData        = schema{query: names(`plmn-id disaster-roaming-ind supported-features`)}
	getSessionData = schema{
		query: names(`single-nssai dnn plmn-id disaster-roaming-ind supported-features`),
		slice: "query.single-nssai",
	}
	subscribeAtUDM = schema{
		body: names(`
			nfInstanceId implicitUnsubscribe expires callbackReference amfServiceName monitoredResourceUris
			singleNssai dnn plmnId immediateReport supportedFeatures contextInfo nfChangeFilter uniqueSubscription
			ueConSmfDataSubFilter disasterRoamingInd dataRestorationCallbackUri udrRestartInd`),
		required: "body.monitoredResourceUris",
	}
	modifyAtUDM = schema{query: names(`supported-features`), body: names(`expires monitoredResourceUris`)}
	acknowledge = schema{
		body: names(`
			sorMacIue upuMacIue provisioningTime sorTransparentContainer ueNotReachable upuTransparentContainer`),
	}
)

// Registrations (3GPP TS 29.503 clause 6.2). Left out are wildcardInd and the address of a location server.
var (
	registerAMF = schema{
		body: names(`
			amfInstanceId supportedFeatures purgeFlag pei imsVoPs deregCallbackUri amfServiceNameDereg
			pcscfRestorationCallbackUri amfServiceNamePcscfRest initialRegistrationInd emergencyRegistrationInd guami
			backupAmfInfo drFlag ratType urrpIndicator amfEeSubscriptionId epsInterworkingInfo ueSrvccCapability
			registrationTime contextInfo noEeSubscriptionInd ueReachableInd dataRestorationCallbackUri
			disasterRoamingInd ueMINTCapability sorSnpnSiSupported udrRestartInd lastSynchronizationTime supi`),
	}
	modifyAMF = schema{
		query: names(`supported-features`),
		body: names(`
			guami purgeFlag pei imsVoPs backupAmfInfo epsInterworkingInfo ueSrvccCapability ueMINTCapability`),
	}
	registerSMF = schema{
		body: names(`
			smfInstanceId smfSetId supportedFeatures pduSessionId singleNssai dnn emergencyServices
			pcscfRestorationCallbackUri plmnId pgwFqdn pgwIpAddr epdgInd deregCallbackUri registrationReason
			registrationTime contextInfo pcfId dataRestorationCallbackUri udrRestartInd lastSynchronizationTime
			staleCheckCallbackUri`),
		slice: "body.singleNssai",
	}
	deregisterSMF = schema{query: names(`smf-set-id smf-instance-id smf-events-implicitly-unsubscribed`)}
	registerSMSF  = schema{
		body: names(`
			smsfInstanceId smsfSetId supportedFeatures plmnId smsfMAPAddress smsfDiameterAddress registrationTime
			contextInfo dataRestorationCallbackUri smsfSbiSupInd udrRestartInd lastSynchronizationTime
			ueMemoryAvailableInd`),
	}
	deregisterSMSF = schema{query: names(`smsf-set-id`)}
)

// N32-c (3GPP TS 29.573 clause 6.1.5.2). Left out are non-public networks.
var (
	exchangeCapability = schema{
		body: names(`
			sender supportedSecCapabilityList 3GppSbiTargetApiRootSupported plmnIdList targetPlmnId
			intendedUsagePurpose supportedFeatures senderN32fFqdn senderN32fPort`),
	}
	exchangeParameters = schema{
		body: names(`
			n32fContextId jweCipherSuiteList jwsCipherSuiteList protectionPolicyInfo ipxProviderSecInfoList sender`),
	}
	terminateN32f   = schema{body: names(`n32fContextId`)}
	reportN32fError = schema{
		body: names(`
			n32fMessageId n32fErrorType n32fContextId failedModificationList errorDetailsList policyMismatchList`),
	}
)
