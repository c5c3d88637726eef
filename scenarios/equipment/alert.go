package equipment

import (
	"cmp"
	"fmt"
	"math"
	"slices"
)

const (
	falseAlarms = 0.01 // the accepted chance that a fleet without a bad batch raises any alert
	minFailed   = 3    // the number of assets with a fault that an alert needs
)

// An Alert names a batch whose assets fail sooner than the others of their model.
type Alert struct {
	Batch    string  `json:"batch"` // the name of its Group
	Model    string  `json:"model"` // the name of its model's Group
	Assets   int     `json:"assets"`
	Failed   int     `json:"failed"`   // the assets with a fault
	Expected float64 `json:"expected"` // that number at the rate of the rest of the model
	P        float64 `json:"p"`        // the p-value, multiplied by the number of batches that were compared
}

// String describes the alert in one sentence.
func (a Alert) String() string {
	return fmt.Sprintf("in the batch %q, %d of %d assets have had a fault, and the rest of the model suggests %.1f (corrected p = %.1g).", a.Batch, a.Failed, a.Assets, a.Expected, a.P)
}

// An exposure adds up some assets' time in service until their first faults. Later faults are left out because they
// are not independent: each inspection of a broken asset opens another.
type exposure struct {
	assets, failed int
	years          float64
}

func (e exposure) plus(u *Unit, now int64) exposure {
	if i := slices.IndexFunc(u.Faults, u.counts); i >= 0 {
		e.failed++
		now = u.Faults[i].Opened
	}
	e.assets++
	e.years += u.yearsBetween(0, now)
	return e
}

// alerts compares each batch with the rest of its model, by the exact conditional test of two Poisson rates
// (Przyborowski and Wilenski, 1940): at equal rates, each first fault falls into the batch with a probability that is
// the batch's share of the time in service. It applies Bonferroni's correction for the number of comparisons.
func (fleet Fleet) alerts(now int64) (alerts []Alert, compared int) {
	models := map[Asset]exposure{}
	batches := map[Asset]exposure{}
	for _, u := range fleet {
		key := Asset{Vendor: u.Vendor, Model: u.Model}
		models[key] = models[key].plus(u, now)
		key.Batch = u.Batch
		if key.Batch != "" {
			batches[key] = batches[key].plus(u, now)
		}
	}
	var candidates []Alert
	for key, batch := range batches {
		model := models[Asset{Vendor: key.Vendor, Model: key.Model}]
		if batch.years == 0 || batch.years >= model.years {
			continue
		}
		compared++
		if batch.failed >= minFailed {
			candidates = append(candidates, Alert{
				Batch: key.batchName(), Model: key.modelName(), Assets: batch.assets, Failed: batch.failed,
				Expected: batch.years * float64(model.failed-batch.failed) / (model.years - batch.years),
				P:        binomialTail(batch.failed, model.failed, batch.years/model.years),
			})
		}
	}
	alerts = []Alert{}
	for _, a := range candidates {
		a.P *= float64(compared)
		if a.P <= falseAlarms {
			alerts = append(alerts, a)
		}
	}
	slices.SortFunc(alerts, func(a, b Alert) int {
		return cmp.Or(cmp.Compare(a.P, b.P), cmp.Compare(a.Batch, b.Batch))
	})
	return alerts, compared
}

// binomialTail returns the probability of at least k successes in n trials. p is between 0 and 1, exclusive.
func binomialTail(k, n int, p float64) (tail float64) {
	logFactorial := func(n int) float64 {
		value, _ := math.Lgamma(float64(n + 1))
		return value
	}
	for i := k; i <= n; i++ {
		tail += math.Exp(logFactorial(n) - logFactorial(i) - logFactorial(n-i) +
			float64(i)*math.Log(p) + float64(n-i)*math.Log1p(-p))
	}
	return tail
}
