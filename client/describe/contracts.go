package describe

import (
	"fmt"
	"strings"

	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/contract"
)

func source(op *ledger.Source) *Description {
	x := offerable("store %d bytes of a contract's source", len(op.Text))
	x.Text = string(op.Text)
	return x.add("part", "%x", ledger.Sum(op.Text))
}

func deploy(op *ledger.Deploy) *Description {
	x := summary("resume contract %s", op.Name)
	switch {
	case len(op.Parts) > 0:
		x = summary("deploy contract %s", op.Name).set("version", "%d", op.Version).set("parts", "%x", op.Parts)
		x.set("parameters", "%s", contractValue(op.Parameters))
	case op.Paused:
		x = summary("pause contract %s", op.Name)
	}
	x.Record = "contract " + op.Name
	x.Source = op.Parts
	return x.set("paused", "%t", op.Paused)
}

// contractValue returns an encoded value as JSON, or in hexadecimal if it does not decode.
func contractValue(encoded []byte) string {
	if len(encoded) == 0 {
		return "none"
	}
	text, err := contract.EncodedToJSON(encoded)
	if err != nil {
		return fmt.Sprintf("malformed: %x", encoded)
	}
	return string(contract.LegibleJSON(text))
}

func call(op *ledger.Call) *Description {
	x := summary("call %s in contract %s", op.Command, op.Contract)
	if op.Business != "" {
		x.add("business id", "%s", op.Business)
	}
	if op.Signed != nil {
		for _, s := range op.Signed.Signatures {
			x.add("signed by", "key %x", ledger.Sum(s.SPKI))
		}
	}
	return x.add("arguments", "%s", contractValue(op.Arguments))
}

func (n Names) appoint(op *ledger.Appoint) *Description {
	x := offerable("grant role %s in contract %s", op.Role, op.Contract)
	many := counted("grant %s keys role %s in contract %s", op.Role, op.Contract)
	if op.Withdraw && op.Role == "" {
		x = offerable("withdraw all roles in contract %s", op.Contract)
		many = counted("withdraw from %s keys all roles in contract %s", op.Contract)
	} else if op.Withdraw {
		x = offerable("withdraw role %s in contract %s", op.Role, op.Contract)
		many = counted("withdraw from %s keys role %s in contract %s", op.Role, op.Contract)
	}
	x.add("appointee", "%s", n.keyName(op.Key))
	x.add("on behalf of", "%s", n.orgName(op.Organisation))
	if op.Scope != "" {
		x.add("scope", "%s", op.Scope)
	}
	return x.plural(op.Key, many)
}

func (n Names) callRight(op *ledger.CallRightChange) *Description {
	name := op.Right.Contract
	commands := strings.Join(op.Right.Commands, ", ")
	var x *Description
	switch {
	case op.Remove && commands == "":
		x = offerable("remove a service key's right to call contract %s", name)
	case op.Remove:
		x = offerable("remove a service key's right to call %s in contract %s", commands, name)
	case commands == "":
		x = offerable("let a service key call all commands of contract %s", name)
	default:
		x = offerable("let a service key also call %s in contract %s", commands, name)
	}
	return x.add("key", "%s", n.keyName(op.Key))
}
