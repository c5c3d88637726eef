package circulation

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/quorate-pki/quorate/scenarios/circulation/watermark"
)

type object = map[string]any

const dspContext = "https://w3id.org/dspace/2025/1/context.jsonld"

// checkCatalogRequest checks a CatalogRequestMessage. The protocol demands an error for a filter that is not supported.
func checkCatalogRequest(body []byte) error {
	var m struct {
		Context []string `json:"@context"`
		Type    string   `json:"@type"`
		Filter  []any    `json:"filter"`
	}
	switch err := json.Unmarshal(body, &m); {
	case err != nil:
		return fmt.Errorf("the body is not a catalog request: %w", err)
	case !slices.Contains(m.Context, dspContext):
		return fmt.Errorf("@context is %.100q, but must contain %s", m.Context, dspContext)
	case m.Type != "CatalogRequestMessage":
		return fmt.Errorf("@type is %.100q, but must be CatalogRequestMessage", m.Type)
	case len(m.Filter) > 0:
		return errors.New("filter is not supported")
	}
	return nil
}

// catalog returns the DCAT catalogue of a gateway at the URL base.
func catalog(owner, base string, datasets []Dataset) object {
	c := object{
		"@context":      []string{dspContext},
		"@id":           "urn:quorate:catalog:" + owner,
		"@type":         "Catalog",
		"participantId": owner,
		"service":       []object{{"@id": base + "#service", "@type": "DataService", "endpointURL": base}},
	}
	var list []object
	for _, d := range datasets {
		id := "urn:quorate:dataset:" + d.ID
		url := base + "/datasets/" + d.ID
		offers := []object{offer(id, "purchase", d.Price), offer(id, "request", 0)}
		if d.Personal {
			offers = []object{offer(id, "consent", 0)}
		}
		list = append(list, object{"@id": id, "@type": "Dataset", "dct:title": d.Title, "hasPolicy": offers,
			"distribution": []object{
				{"@type": "Distribution", "format": "HttpData-PULL", "dcat:downloadURL": object{"@id": url},
					"accessService": object{"@id": url + "#service", "@type": "DataService", "endpointURL": url}},
			}})
		if len(d.Marks) > 0 {
			list[len(list)-1]["dct:description"] = describeMarks(d.Marks)
		}
	}
	if list != nil { // the schema forbids an empty list
		c["dataset"] = list
	}
	return c
}

// describeMarks tells a buyer how its copy will differ from the published file.
func describeMarks(marks []watermark.Column) string {
	text := "Each recipient's copy has a watermark."
	for _, c := range marks {
		text += fmt.Sprintf(" A value of %q may differ by %s.", c.Title, c.Tolerance)
	}
	return text
}

// offer returns the ODRL offer for one basis of release. It describes the contract's rule, and nobody evaluates it.
func offer(dataset, basis string, price int64) object {
	o := object{"@id": dataset + ":" + basis, "@type": "Offer", "permission": []object{{"action": "use",
		"constraint": []object{{"leftOperand": "urn:quorate:basis", "operator": "eq", "rightOperand": basis}}}}}
	switch basis {
	case "purchase":
		o["obligation"] = []object{{"action": "compensate",
			"constraint": []object{{"leftOperand": "payAmount", "operator": "eq", "rightOperand": fmt.Sprint(price)}}}}
	case "consent":
		o["obligation"] = []object{{"action": "obtainConsent"}}
	}
	return o
}
