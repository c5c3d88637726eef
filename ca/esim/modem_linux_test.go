package esim_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/quorate-pki/quorate/ca/esim"
	sim "github.com/quorate-pki/quorate/ca/esim/esimtest"
	"github.com/quorate-pki/quorate/reason"
	"github.com/quorate-pki/quorate/verify/login"
)

// TestVariants enrols and signs with each kind of card in each kind of modem, both empty and with a key.
func TestVariants(t *testing.T) {
	modems := [][]sim.Trait{
		{},
		{sim.StrayOK},
		{sim.Abandoned},
		{sim.CGLA, sim.NoCSIM},
		{sim.CGLA, sim.SelectOnly},
		{sim.CGLA, sim.BasicOnly, sim.NoCCHC},
		{sim.CGLA, sim.BasicOnly, sim.OpaqueID},
		{sim.CGLA, sim.BasicOnly, sim.KeepsClass},
		{sim.CGLA, sim.BasicOnly, sim.NoPrefix, sim.StrayOK},
	}
	cards := [][]sim.Trait{
		{},
		{sim.PublicApart},
		{sim.NoPublic},
		{sim.Quiet},
		{sim.DER},
		{sim.LongLength},
		{sim.Updated},
		{sim.OldStatus},
		{sim.WantsLength},
		{sim.Interindustry},
		{sim.ResponseClass},
		{sim.LastingSession},
	}
	cards = append(cards, slices.Concat(cards...))
	for _, ofModem := range modems {
		for _, ofCard := range cards {
			for _, ofSlot := range [][]sim.Trait{{}, {sim.Filled}} {
				traits := slices.Concat(ofModem, ofCard, ofSlot)
				t.Run(fmt.Sprint(traits), func(t *testing.T) { checkVariant(t, sim.Start(t, traits...)) })
			}
		}
	}
}

func checkVariant(t *testing.T, m *sim.Modem) {
	for _, ids := range []string{"", "?public-key=01"} {
		before := m.State()
		key, generated, err := esim.OpenOrGenerate("at:" + m.Device + ids)
		if err != nil {
			t.Fatal(err)
		}
		cardKey, err := login.CardKey(key)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := login.Sign(key, login.PossessionMessage("+8613800000001", cardKey.SPKI)); err != nil {
			t.Fatalf("enrolling: %v", err)
		}
		esim.CheckSigns(t, key)
		after := m.State()
		checkKept(t, before, after)
		if generated != (before.Key == nil) || !after.Key.PublicKey.Equal(key.Public()) {
			t.Errorf("the client has the wrong public key, or wrongly says that generated is %t", generated)
		}
		if !after.Idle() {
			t.Errorf("the client has left something open: %+v", after)
		}
	}
}

func checkKept(t *testing.T, before, after sim.State) {
	t.Helper()
	if before.Key != nil && after.Key != before.Key || after.Generations > 1 {
		t.Fatal("the client has replaced a key")
	}
}

// TestNoFailureReplacesAKey fails each command of an enrolment in turn, in several ways, and then enrols again.
func TestNoFailureReplacesAKey(t *testing.T) {
	answers := []string{"ERROR", "+CSIM: x\r\nOK"}
	for _, word := range strings.Fields("6985 6A82 6A88 6984 6D00 6E00 6F00 9000") {
		answers = append(answers, fmt.Sprintf("+CSIM: 4,%q\r\nOK", word))
	}
	answers = append(answers, "+CSIM: 20,\"C1068401024A01009000\"\r\nOK") // Another key's slot is empty.
	for _, traits := range [][]sim.Trait{
		{},
		{sim.Filled},
		{sim.Filled, sim.NoPublic, sim.NoGetData},
		{sim.Filled, sim.Locked},
		{sim.Filled, sim.Locked, sim.NoState},
		{sim.Filled, sim.Locked, sim.NoGetData},
	} {
		for _, answer := range answers {
			for step, reached := 1, true; reached; step++ {
				reached = false
				t.Run(fmt.Sprintf("%v %q at %d", traits, answer, step), func(t *testing.T) {
					reached = failStep(t, traits, step, answer)
					if step == 1 && !reached {
						t.Error("the modem has failed no command")
					}
				})
			}
		}
	}
}

// failStep gives a wrong answer to one command, and reports whether the client has sent that many.
func failStep(t *testing.T, traits []sim.Trait, step int, answer string) bool {
	m := sim.Start(t, traits...)
	name := "at:" + m.Device + "?public-key=01"
	before := m.State()
	count, failed := 0, ""
	m.Intercept(func(command string) string {
		count++
		if count != step {
			return ""
		}
		failed = command
		return answer
	})
	_, _, err := esim.OpenOrGenerate(name)
	m.Intercept(nil)
	checkKept(t, before, m.State())
	if _, coded := reason.CodeOf(err); err != nil && !coded {
		t.Errorf("the error has no reason code: %v", err)
	}
	if !m.State().Idle() && !strings.Contains(failed, `"007080`) {
		t.Errorf("after a failure of %s, the client has left something open", failed)
	}

	_, _, err = esim.OpenOrGenerate(name)
	checkKept(t, before, m.State())
	if slices.Contains(traits, sim.Locked) {
		esim.WantCode(t, err, reason.CardKeyUnusable)
	} else if err != nil {
		t.Errorf("the second enrolment has failed: %v", err)
	}
	return failed != ""
}

func TestConcurrentEnrolments(t *testing.T) {
	m := sim.Start(t)
	var clients sync.WaitGroup
	for range 5 {
		clients.Go(func() {
			if _, _, err := esim.OpenOrGenerate("at:" + m.Device); err != nil {
				t.Error(err)
			}
		})
	}
	clients.Wait()
	if n := m.State().Generations; n != 1 {
		t.Errorf("the card has generated %d keys", n)
	}
}

func TestDeactivatedKeyStays(t *testing.T) {
	for _, modemFails := range []bool{false, true} {
		m := sim.Start(t, sim.Filled, sim.Deactivated)
		m.Intercept(func(command string) string {
			if modemFails && strings.Contains(command, `"81CD`) { // This reads the public key.
				return "ERROR"
			}
			return ""
		})
		before := m.State()
		_, _, err := esim.OpenOrGenerate("at:" + m.Device)
		checkKept(t, before, m.State())
		if !modemFails {
			esim.WantCode(t, err, reason.CardKeyUnusable)
		}
	}
}

func TestResultSurvivesARefusedClose(t *testing.T) {
	m := sim.Start(t, sim.CGLA, sim.NoCSIM, sim.NoCCHC)
	key, _, err := esim.OpenOrGenerate("at:" + m.Device)
	if err != nil {
		t.Fatal(err)
	}
	esim.CheckSigns(t, key)
}
