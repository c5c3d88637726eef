// Command program uses the supported Go API from another module. It prints the rejected operations on a log, and then
// the status of a certificate from a local mirror.
//
//	program NODE POLICY DIR CERTIFICATE.der
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/quorate-pki/quorate/client"
	"github.com/quorate-pki/quorate/client/follow"
	"github.com/quorate-pki/quorate/client/mirror"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/ledger/tlog"
	"github.com/quorate-pki/quorate/ledger/wire"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify"
)

func main() {
	if len(os.Args) != 5 {
		log.Fatal("usage: program NODE POLICY DIR CERTIFICATE.der")
	}
	err := run(context.Background(), os.Args[1], os.Args[2], os.Args[3], os.Args[4])
	if code, ok := reason.CodeOf(err); ok {
		log.Fatalf("refused with code %d: %v", code, err)
	} else if err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, node, policyFile, dir, certificateFile string) error {
	text, err1 := os.ReadFile(policyFile)
	der, err2 := os.ReadFile(certificateFile)
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	policy, err := tlog.ParsePolicy(text)
	if err != nil {
		return err
	}
	if _, err := verify.NewTrust(policy, time.Now()); err != nil {
		return err
	}
	c, err := client.New(client.Config{Nodes: []string{node}, Policy: policy})
	if err != nil {
		return err
	}
	if err := follow.Read(ctx, c, 0, func(b *follow.Batch) error {
		printRejections(b.Events)
		return nil
	}); err != nil {
		return err
	}
	m, err := mirror.Open(mirror.Config{Client: c, Dir: dir, MaxAge: time.Hour})
	if err != nil {
		return err
	}
	defer m.Close()
	if err := m.Sync(ctx); err != nil {
		return err
	}
	found, err := m.Lookup(ledger.Sum(der), time.Now())
	if err == nil {
		fmt.Printf("%+v\n", found)
	}
	return err
}

func printRejections(events []wire.Event) {
	for _, event := range events {
		entry, err := ledger.ParseEntry(event.Entry)
		if err != nil || entry.Tx == nil {
			continue
		}
		for _, code := range entry.Tx.Codes {
			if !code.OK() {
				fmt.Println("rejected:", reason.Of(code).Slug)
			}
		}
	}
}
