package main

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
)

// scaleFigures is what "quorate-bench scale --json" prints.
type scaleFigures struct {
	Cores int          `json:"cores"`
	Steps []*scaleStep `json:"steps"`
}

// A scaleStep has the results for one size of the log.
type scaleStep struct {
	Devices int  `json:"devices"`
	Done    bool `json:"done"`
	// Figures has names such as member.ocsp.per_second, which end with the unit. A CPU time is that of one operation in
	// the party's process. A figure is absent if its measurement failed.
	Figures map[string]float64 `json:"figures"`
	Failed  map[string]string  `json:"failed"` // the errors, by measurement
}

// compare adds ratios to the last step. One that ends in of_baseline or kept compares speeds with the baseline of the
// step or with the step before, so more is better. One that ends in of_limit is a share of the target for ten million
// devices.
func (r *scaleFigures) compare() {
	now := r.Steps[len(r.Steps)-1].Figures
	ratio := func(name string, a, b float64) {
		if a > 0 && b > 0 {
			now[name] = a / b
		}
	}
	for name, baseline := range map[string]string{
		"member.publish":   "verify",
		"member.ocsp":      "sign",
		"replica.ocsp":     "sign",
		"gateway.auth":     "http",
		"light.auth":       "http",
		"replica.catch_up": "verify",
		"gateway.catch_up": "verify",
		"service.enrol":    "verify",
	} {
		ratio(name+".of_baseline_by_cpu", now["baseline."+baseline+".cpu_us"], now[name+".cpu_us"])
		if len(r.Steps) > 1 {
			before := r.Steps[len(r.Steps)-2].Figures
			ratio(name+".kept", now[name+".per_second"], before[name+".per_second"])
			ratio(name+".kept_by_cpu", before[name+".cpu_us"], now[name+".cpu_us"])
		}
	}
	for name, limit := range map[string]float64{
		"member.peak_mib":           2048,
		"replica.peak_mib":          2048,
		"member.restart_seconds":    10,
		"replica.restart_seconds":   10,
		"clone.ready_seconds":       30,
		"snapshot.full_kb":          300,
		"light.fresh_ready_seconds": 5,
		"light.peak_mib":            100e6 / (1 << 20),
		"light.disk_mb":             100,
		"light.revocation.p99_ms":   1000,
	} {
		ratio(name+".of_limit", now[name], limit)
	}
}

// number formats a figure with at least three significant digits.
func number(v float64) string {
	if v >= 100 {
		return fmt.Sprintf("%.0f", v)
	}
	return fmt.Sprintf("%.3g", v)
}

func (r *scaleFigures) table(w table) {
	all := map[string]float64{}
	fmt.Fprintf(w, "devices (%d cores)", r.Cores)
	for _, s := range r.Steps {
		fmt.Fprintf(w, "\t%d", s.Devices)
		maps.Copy(all, s.Figures)
	}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		fmt.Fprintf(w, "\n%s", name)
		for _, s := range r.Steps {
			if v, ok := s.Figures[name]; ok {
				fmt.Fprintf(w, "\t%s", number(v))
			} else {
				fmt.Fprint(w, "\t-")
			}
		}
	}
	fmt.Fprintln(w, "\n\nAt ten million devices, the target is at most 1 for of_limit, and at least 0.7 for kept of publish and ocsp.")
	for _, s := range r.Steps {
		for _, name := range slices.Sorted(maps.Keys(s.Failed)) {
			fmt.Fprintf(w, "FAILED at %d devices: %s: %s\n", s.Devices, name, s.Failed[name])
		}
	}
}

// plot returns an SVG image with one panel for each of the main figures, and a line for each party that has it.
func (r *scaleFigures) plot() []byte {
	const width, height, left, top, across, down = 300, 200, 50, 30, 220, 135 // of a panel, and of the area in its axes
	panels := [][2]string{
		{"Published per second", "publish.per_second"},
		{"OCSP answers per second", "ocsp.per_second"},
		{"Revocation to refusal, p99 (ms)", "revocation.p99_ms"},
		{"Peak memory (MiB)", "peak_mib"},
		{"Disk (MB)", "disk_mb"},
		{"Restart (s)", "restart_seconds"},
	}
	parties := strings.Fields("member replica service gateway light")
	colours := strings.Fields("#0072b2 #56b4e9 #009e73 #d55e00 #cc79a7")
	svg := fmt.Appendf(nil,
		`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" font-family="sans-serif" font-size="11"><rect width="100%%" height="100%%" fill="white"/>`+"\n", 3*width, 2*height+30)
	add := func(format string, args ...any) { svg = fmt.Appendf(svg, format+"\n", args...) }
	x := func(s *scaleStep) float64 {
		first := float64(r.Steps[0].Devices)
		return across * math.Log(float64(s.Devices)/first) / max(1e-9,
			math.Log(float64(r.Steps[len(r.Steps)-1].Devices)/first))
	}
	for i, panel := range panels {
		most := 1e-9
		for _, s := range r.Steps {
			for _, p := range parties {
				most = max(most, s.Figures[p+"."+panel[1]])
			}
		}
		add(`<g transform="translate(%d %d)"><text y="-12" font-weight="bold">%s</text>`,
			i%3*width+left, i/3*height+top, panel[0])
		add(`<path d="M0 0V%dH%d" fill="none" stroke="gray"/>`, down, across)
		add(`<g text-anchor="end"><text x="-5" y="4">%s</text><text x="-5" y="%d">0</text></g>`, number(most), down)
		for _, s := range r.Steps {
			add(`<text x="%.0f" y="%d" text-anchor="middle">%d</text>`, x(s), down+15, s.Devices)
		}
		for j, p := range parties {
			var points []string
			for _, s := range r.Steps {
				if v, ok := s.Figures[p+"."+panel[1]]; ok {
					points = append(points, fmt.Sprintf("%.0f,%.0f", x(s), down*(1-v/most)))
				}
			}
			add(`<polyline points="%s" fill="none" stroke="%s" stroke-width="2"/>`,
				strings.Join(points, " "), colours[j])
		}
		add("</g>")
	}
	add(`<text x="%d" y="%d">By number of devices:</text>`, left, 2*height+15)
	for j, p := range parties {
		add(`<text x="%d" y="%d" fill="%s" font-weight="bold">%s</text>`, 200+80*j, 2*height+15, colours[j], p)
	}
	return append(svg, "</svg>\n"...)
}
