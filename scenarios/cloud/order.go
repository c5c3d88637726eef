package cloud

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/quorate-pki/quorate/client/sealedvalue"
)

type object = map[string]any

// An order is a TMF622 ProductOrder as the customer posted it.
type order struct {
	document, item  object
	product         string
	quantity, start int64  // start is the requested one in Unix seconds, or 0
	configuration   object // what the seller gets; it names no party
}

// parseOrder checks that a ProductOrder has exactly one item, which adds a product.
func parseOrder(body []byte) (*order, error) {
	if err := checkTypes(body); err != nil {
		return nil, err
	}
	o := &order{quantity: 1}
	decoder := json.NewDecoder(bytes.NewReader(body))
	decoder.UseNumber()
	if err := decoder.Decode(&o.document); err != nil {
		return nil, err
	}
	items, _ := o.document["productOrderItem"].([]any)
	if len(items) != 1 {
		return nil, fmt.Errorf("productOrderItem has %d items, but must have exactly one", len(items))
	}
	// A missing or mistyped field becomes a zero value here. The rules below refuse those that matter.
	o.item, _ = items[0].(object)
	product, _ := o.item["product"].(object)
	specification, _ := product["productSpecification"].(object)
	o.product = text(specification, "id")
	if n, ok := o.item["quantity"].(json.Number); ok {
		o.quantity, _ = n.Int64()
	}
	if start, err := time.Parse(time.RFC3339, text(o.document, "requestedStartDate")); err == nil {
		o.start = start.Unix()
	}
	o.configuration = object{
		"productSpecification":  specification,
		"productCharacteristic": product["productCharacteristic"],
	}
	nested, _ := o.item["productOrderItem"].([]any)
	initial := text(o.document, "requestedInitialState")
	for _, rule := range []struct {
		ok      bool
		message string
	}{
		{text(o.document, "@type") != "", "@type is missing"},
		{initial == "" || initial == "acknowledged",
			fmt.Sprintf(`requestedInitialState is %.50q, but must be "acknowledged"`, initial)},
		{text(o.item, "@type") != "", "productOrderItem[0].@type is missing"},
		{text(o.item, "id") != "", "productOrderItem[0].id is missing"},
		{text(o.item, "action") == "add",
			fmt.Sprintf(`productOrderItem[0].action is %.50q, but must be "add"`, text(o.item, "action"))},
		{o.quantity > 0 && o.quantity < 1<<32,
			fmt.Sprintf("productOrderItem[0].quantity is %d, but must be from 1 to 4294967295", o.quantity)},
		{len(nested) == 0, "productOrderItem[0].productOrderItem: an item cannot contain others"},
		{product["isBundle"] != true, "productOrderItem[0].product.isBundle: a product cannot contain others"},
		{o.product != "", "productOrderItem[0].product.productSpecification.id is missing"},
		{len(o.product) <= 64, fmt.Sprintf(
			"productOrderItem[0].product.productSpecification.id has %d bytes, but may have 64", len(o.product))},
		{text(product, "@type") != "", "productOrderItem[0].product.@type is missing"},
		{text(specification, "@type") != "", "productOrderItem[0].product.productSpecification.@type is missing"},
	} {
		if !rule.ok {
			return nil, errors.New(rule.message)
		}
	}
	err := onlyFields("", o.document,
		"category channel description externalId note notificationContact priority productOrderItem relatedParty requestedCompletionDate requestedInitialState requestedStartDate")
	if err != nil {
		return nil, err
	}
	err = onlyFields("productOrderItem[0].", o.item, "action id note product productOrderItem quantity")
	if err != nil {
		return nil, err
	}
	err = onlyFields("productOrderItem[0].product.", product,
		"description isBundle name productCharacteristic productSpecification")
	if err != nil {
		return nil, err
	}
	return o, nil
}

// onlyFields refuses any field but the listed ones and TMF's type annotations. Others, such as itemPrice or itemTerm,
// could lead the customer to expect another bill.
func onlyFields(path string, o object, allowed string) error {
	for _, field := range slices.Sorted(maps.Keys(o)) {
		if !slices.Contains(strings.Fields(allowed+" @type @baseType @schemaLocation"), field) {
			return fmt.Errorf("%s%s is not supported", path, field)
		}
	}
	return nil
}

// checkTypes checks the syntax of an order and the types of its common fields.
func checkTypes(body []byte) error {
	var shape struct {
		Category     string    `json:"category"`
		Description  string    `json:"description"`
		Priority     string    `json:"priority"`
		Start        time.Time `json:"requestedStartDate"`
		Completion   time.Time `json:"requestedCompletionDate"`
		ExternalID   []object  `json:"externalId"`
		RelatedParty []object  `json:"relatedParty"`
		Items        []struct {
			Quantity int64 `json:"quantity"`
		} `json:"productOrderItem"`
	}
	err := json.Unmarshal(body, &shape)
	if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok && wrong.Field != "" {
		return fmt.Errorf("%s cannot be %s", wrong.Field, wrong.Value)
	}
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		return fmt.Errorf("line %d: %w", 1+bytes.Count(body[:syntax.Offset], []byte("\n")), err)
	}
	if err != nil {
		return fmt.Errorf("the body is not a product order: %w", err)
	}
	return nil
}

func text(o object, field string) string {
	s, _ := o[field].(string)
	return s
}

// A record is the part of the contract's order that the portal reads.
type record struct {
	State     string             `json:"state"`
	Ordered   int64              `json:"ordered"`
	Completed int64              `json:"completed"`
	Seller    string             `json:"seller"`
	Prices    sealedvalue.Digest `json:"prices"`
}

// present returns the order with its id and the state that the ledger has for it.
func (o *order) present(id string, r record) object {
	o.document["id"] = id
	o.document["href"] = "/productOrder/" + id
	o.document["state"] = r.State
	o.item["state"] = r.State
	o.item["quantity"] = o.quantity
	for field, unix := range map[string]int64{"creationDate": r.Ordered, "completionDate": r.Completed} {
		delete(o.document, field)
		if unix != 0 {
			o.document[field] = time.Unix(unix, 0).UTC().Format(time.RFC3339)
		}
	}
	return o.document
}
