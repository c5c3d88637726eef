// Command free5gc discovers an SMF and creates a PDU session with free5GC's generated clients.
//
// Usage: free5gc ADDRESS CERT KEY CAFILE SD. It acts as PLMN 001-01, and asks PLMN 001-02 for the slice with SST 1 and
// SD.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"

	"github.com/free5gc/openapi"
	"github.com/free5gc/openapi/mediatype/multipart"
	"github.com/free5gc/openapi/models"
	"github.com/free5gc/openapi/nrf/NFDisc"
	"github.com/free5gc/openapi/smf/PDUSess"
)

func main() {
	base, slice := "https://"+os.Args[1], models.Snssai{Sst: 1, Sd: os.Args[5]}
	certificate, err := tls.LoadX509KeyPair(os.Args[2], os.Args[3])
	bundle, errRead := os.ReadFile(os.Args[4])
	if err := errors.Join(err, errRead); err != nil {
		log.Fatal(err)
	}
	config := &tls.Config{
		Certificates: []tls.Certificate{certificate},
		RootCAs:      x509.NewCertPool(),
		ServerName:   "sepp.5gc.mnc002.mcc001.3gppnetwork.org",
	}
	config.RootCAs.AppendCertsFromPEM(bundle)
	// The default client of the package does not verify the server.
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: config, ForceAttemptHTTP2: true}}

	nrf := NFDisc.NewConfiguration()
	nrf.SetBasePath(base)
	nrf.SetHTTPClient(client)
	_, err = NFDisc.NewAPIClient(nrf).NFInstancesStoreApi.SearchNFInstances(context.Background(),
		&NFDisc.SearchNFInstancesRequest{
			TargetNfType:      new(models.Nrf_NFMgmt_NFType("SMF")),
			RequesterNfType:   new(models.Nrf_NFMgmt_NFType("AMF")),
			RequesterPlmnList: []models.PlmnId{{Mcc: "001", Mnc: "01"}},
			TargetPlmnList:    []models.PlmnId{{Mcc: "001", Mnc: "02"}},
			Snssais:           []models.Snssai{slice},
		})
	report("discovery", err)

	smf := PDUSess.NewConfiguration()
	smf.SetBasePath(base)
	smf.SetHTTPClient(client)
	_, err = PDUSess.NewAPIClient(smf).PDUSessionsCollectionApi.PostPduSessions(context.Background(),
		&PDUSess.PostPduSessionsRequest{
			RequestBody: &models.PostPduSessionsRequestBody{
				JsonData: &models.Smf_PDUSess_PduSessionCreateData{
					Supi:           "imsi-001020000000001",
					Dnn:            "internet",
					SNssai:         &slice,
					ServingNetwork: &models.PlmnIdNid{Mcc: "001", Mnc: "01"},
					N1SmInfoFromUe: &models.RefToBinaryData{ContentId: "n1"},
				},
				BinaryDataN1SmInfoFromUe: &multipart.RelatedContent{
					ContentID: "n1",
					Content:   []byte{0x2e, 1, 1, 0xc1, 0xff, 0xff},
				},
			}})
	report("session", err)
}

func report(what string, err error) {
	if refusal, ok := errors.AsType[openapi.GenericOpenAPIError](err); ok {
		fmt.Printf("%s: %d %s\n", what, refusal.ErrorStatus, refusal.RawBody)
	} else if err != nil {
		fmt.Printf("%s: %v\n", what, err)
	} else {
		fmt.Printf("%s: ok\n", what)
	}
}
