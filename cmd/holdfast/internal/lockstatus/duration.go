package lockstatus

import (
	"fmt"
	"time"
)

func milliseconds(d time.Duration) *int64 {
	ms := d.Milliseconds()
	return &ms
}

// FormatDuration formats milliseconds compactly: 4.1s, 45s, 12m4s, 3h5m, 4d2h. It returns
// "-" for nil.
func FormatDuration(ms *int64) string {
	if ms == nil {
		return "-"
	}
	d := time.Duration(*ms) * time.Millisecond
	switch {
	case d < 10*time.Second:
		return fmt.Sprintf("%.1fs", d.Seconds())
	case d < 2*time.Minute:
		return fmt.Sprintf("%ds", int(d.Seconds()))
	case d < time.Hour:
		return fmt.Sprintf("%dm%ds", int(d.Minutes()), int(d.Seconds())%60)
	case d < 48*time.Hour:
		return fmt.Sprintf("%dh%dm", int(d.Hours()), int(d.Minutes())%60)
	}
	return fmt.Sprintf("%dd%dh", int(d.Hours())/24, int(d.Hours())%24)
}
