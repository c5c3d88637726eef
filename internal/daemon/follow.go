package daemon

import "github.com/prometheus/client_golang/prometheus"

// ReportFollowing registers the gauge quorate_log_following. The function failure returns why the daemon's last attempt
// to follow the log failed, or nil.
func ReportFollowing(registry prometheus.Registerer, failure func() error) {
	registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "quorate_log_following",
		Help: "Whether the last attempt to read and store the log succeeded."}, func() float64 {
		if failure() != nil {
			return 0
		}
		return 1
	}))
}
