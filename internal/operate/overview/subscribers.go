package overview

import (
	"fmt"

	"github.com/connectraft/connect/internal/operate/admin"
)

// nearLimit is the part of a limit on subscribers from which a member is reported. The alert ConnectSubscribersNearLimit
// uses the same value.
const nearLimit = 0.8

// Subscribers is the sum over the members that report their subscribers.
type Subscribers struct {
	Count int   `json:"count"`
	Reads int   `json:"reads"` // a read that is followed on two members counts twice
	Bytes int64 `json:"bytes"`
	// Answers and Refused count from the start of each member.
	Answers uint64 `json:"answers"`
	Refused uint64 `json:"refused"`
	// AnswerRate is the answers per second in the last period; -1 = no member has measured it yet.
	AnswerRate float64 `json:"answer_rate"`
	// Warning names the member that is closest to a limit, if it is near one. Limits apply to each member, so the sums
	// do not show that.
	Warning string `json:"warning,omitempty"`
}

func subscribersOf(answers []Answer) Subscribers {
	sum, fullest := Subscribers{AnswerRate: -1}, 0.0
	for i := range answers {
		status := answers[i].Status
		if status == nil || status.Subscribers == nil {
			continue
		}
		s := status.Subscribers
		sum.Count += s.Count
		sum.Reads += s.Reads
		sum.Bytes += s.Bytes
		sum.Answers += s.Answers
		sum.Refused += s.Refused
		if rate := answerRate(status.Recent); rate >= 0 {
			sum.AnswerRate = max(sum.AnswerRate, 0) + rate
		}
		if key, used := closestLimit(s); used >= nearLimit && used > fullest {
			fullest, sum.Warning = used, fmt.Sprintf("member %d uses %.0f %% of %s", status.Self.ID, 100*used, key)
		}
	}
	return sum
}

// answerRate returns the newest rate of answers of a member, or -1.
func answerRate(r *admin.Recent) float64 {
	if r == nil || len(r.Figures.Answers) == 0 {
		return -1
	}
	return r.Figures.Answers[len(r.Figures.Answers)-1]
}

// closestLimit returns the configuration key of the limit that a member is closest to, and the part of it that is used.
func closestLimit(s *admin.Subscribers) (key string, used float64) {
	count, bytes := float64(s.Count)/float64(max(s.Limit, 1)), float64(s.Bytes)/float64(max(s.LimitBytes, 1))
	if bytes > count {
		return "limits.subscribed_bytes", bytes
	}
	return "limits.subscribers", count
}
