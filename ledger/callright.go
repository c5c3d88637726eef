package ledger

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate-pki/quorate/ledger/contract"
)

// Limits of call rights.
const (
	MaxRightCommands = 32 // commands that one CallRight names
	MaxInitialRights = 64 // call rights in a key's registration, and also roles in it
)

// A CallRight lets a service key with [RightCall] submit and cosign the calls of one contract. The contract need not be
// deployed yet.
type CallRight struct {
	Contract string   `cbor:"1,keyasint"`
	Commands []string `cbor:"2,keyasint,omitempty"` // if empty, all commands, including those of later versions
}

// ParseCallRight reads the form that [CallRight.String] returns.
func ParseCallRight(text string) (CallRight, error) {
	name, commands, limited := strings.Cut(text, ":")
	r := CallRight{Contract: name}
	if limited {
		r.Commands = strings.Split(commands, ",")
	}
	return r, r.Check()
}

// String returns CONTRACT, or CONTRACT:COMMAND,COMMAND if the right names commands.
func (r CallRight) String() string {
	if len(r.Commands) == 0 {
		return r.Contract
	}
	return r.Contract + ":" + strings.Join(r.Commands, ",")
}

// Check checks the names in the right.
func (r CallRight) Check() error {
	if !ValidName(r.Contract) {
		return fmt.Errorf("%.40q is not the name of a contract", r.Contract)
	}
	if len(r.Commands) > MaxRightCommands {
		return fmt.Errorf("a right names at most %d commands", MaxRightCommands)
	}
	for _, name := range r.Commands {
		if !shortText(name, 1, contract.MaxName) || strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789_") != "" {
			return fmt.Errorf("%.40q is not the name of a command", name)
		}
	}
	return nil
}

// A CallRightChange adds commands to a service key's right to call one contract, or removes them, and leaves the other
// commands alone. The admins of the key's organisation sign it.
type CallRightChange struct {
	Key    Hash      `cbor:"1,keyasint"` // SHA-256 of the SubjectPublicKeyInfo
	Right  CallRight `cbor:"2,keyasint"` // what to add or to remove; without commands, the whole contract
	Remove bool      `cbor:"3,keyasint,omitempty"`
}

// Check checks the form of the change.
func (c *CallRightChange) Check() error { return c.Right.Check() }

// An InitialRole is a role without a scope that an organisation gives its service key by registering it. It has the
// effect of an [Appoint].
type InitialRole struct {
	_              struct{} `cbor:",toarray"`
	Contract, Role string
}

// CheckCalls checks the call rights and the roles in a key's registration.
func (l *LineKey) CheckCalls() error {
	if len(l.Calls)+len(l.Roles) > 0 && l.Rights&RightCall == 0 {
		return errors.New("only a key with the right call can name contracts")
	}
	if len(l.Calls) > MaxInitialRights || len(l.Roles) > MaxInitialRights {
		return fmt.Errorf("a registration names at most %d contracts and as many roles", MaxInitialRights)
	}
	for i, r := range l.Calls {
		if err := r.Check(); err != nil {
			return err
		}
		if slices.ContainsFunc(l.Calls[:i], func(other CallRight) bool { return other.Contract == r.Contract }) {
			return fmt.Errorf("contract %s is named twice", r.Contract)
		}
	}
	for i, r := range l.Roles {
		if err := (&Appoint{Contract: r.Contract, Role: r.Role}).Check(); err != nil {
			return err
		}
		if slices.ContainsFunc(l.Roles[:i], func(other InitialRole) bool { return other.Contract == r.Contract }) {
			return fmt.Errorf("the registration gives two roles in contract %s", r.Contract)
		}
	}
	return nil
}
