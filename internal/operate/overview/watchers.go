package overview

import (
	"fmt"

	"github.com/connectraft/connect/internal/operate/admin"
)

// nearLimit is the fraction of a watch limit that triggers a warning. It matches the ConnectSubscribersNearLimit alert.
const nearLimit = 0.8

// Watchers holds watch statistics, summed over the members that respond.
type Watchers struct {
	Count int   `json:"count"`
	Reads int   `json:"reads"` // a read watched on two members counts twice
	Bytes int64 `json:"bytes"`
	// Updates and Rejected count the updates sent and the watchers rejected since each member started.
	Updates  uint64 `json:"answers"`
	Rejected uint64 `json:"refused"`
	// UpdateRate is the number of updates per second in the last period, or -1 if there is no sample yet.
	UpdateRate float64 `json:"answer_rate"`
	// Warning names the member that is closest to a limit, if it is near one. Limits apply to each member, so the sums
	// do not show that.
	Warning string `json:"warning,omitempty"`
}

func sumWatchers(responses []Response) Watchers {
	sum, fullest := Watchers{UpdateRate: -1}, 0.0
	for i := range responses {
		status := responses[i].Status
		if status == nil || status.Watchers == nil {
			continue
		}
		s := status.Watchers
		sum.Count += s.Count
		sum.Reads += s.Reads
		sum.Bytes += s.Bytes
		sum.Updates += s.Updates
		sum.Rejected += s.Refused
		if rate := updateRate(status.Recent); rate >= 0 {
			sum.UpdateRate = max(sum.UpdateRate, 0) + rate
		}
		if key, used := closestLimit(s); used >= nearLimit && used > fullest {
			fullest, sum.Warning = used, fmt.Sprintf("member %d uses %.0f %% of %s", status.Self.ID, 100*used, key)
		}
	}
	return sum
}

// updateRate returns a member's latest rate of watch updates, or -1.
func updateRate(r *admin.Recent) float64 {
	if r == nil || len(r.TimeSeries.Updates) == 0 {
		return -1
	}
	return r.TimeSeries.Updates[len(r.TimeSeries.Updates)-1]
}

// closestLimit returns the configuration key of the limit that a member is closest to, and the fraction in use.
func closestLimit(s *admin.Watchers) (key string, used float64) {
	count, bytes := float64(s.Count)/float64(max(s.Limit, 1)), float64(s.Bytes)/float64(max(s.LimitBytes, 1))
	if bytes > count {
		return "limits.subscribed_bytes", bytes
	}
	return "limits.subscribers", count
}
