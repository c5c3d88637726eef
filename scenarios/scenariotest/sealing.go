package scenariotest

import (
	"context"

	"github.com/quorate-pki/quorate/client/sealedvalue"
	"github.com/quorate-pki/quorate/ledger"
	"github.com/quorate-pki/quorate/scenarios"
)

// sealedValues is one organisation's sealedvalue.Ledger.
type sealedValues struct{ access }

func (a access) SealedValues() sealedvalue.Ledger { return sealedValues{a} }

func (sealedValues) Channel(context.Context) (ledger.Hash, error) { return ledger.Hash{}, nil }

func (v sealedValues) Organisation(context.Context) (string, error) { return v.org, nil }

func (v sealedValues) Get(_ context.Context, key string) (any, error) {
	return v.value(sealedvalue.Contract, key)
}

func (v sealedValues) Call(ctx context.Context, command string, arguments ...map[string]any) error {
	for _, a := range arguments {
		_, err := scenarios.Do(ctx, v.access, scenarios.Call{
			Contract:  sealedvalue.Contract,
			Command:   command,
			Arguments: a,
		})
		if err != nil {
			return err
		}
	}
	return nil
}
