package condition

import (
	"cmp"
	"errors"
	"strings"

	"github.com/replkv/replkv/transport/peerpb"
)

// Encode adds c to a response. It also sets the fields that v0.1.0 reads instead of a grade.
func (c *Condition) Encode(resp *peerpb.CompareResponse) {
	resp.Grade, resp.Why, resp.Sources, resp.Dispute, resp.Repairing = uint32(c.Grade), Text(c.Why), c.Sources, Text(c.Dispute), c.Fetching
	resp.Unfit, resp.Problem = !c.Grade.MaySend(), resp.Dispute
	if c.Grade != DiskFull {
		resp.Problem = cmp.Or(resp.Why, resp.Dispute)
	}
}

// Decode returns the condition in a response.
func Decode(resp *peerpb.CompareResponse) Condition {
	c := Condition{Grade: Grade(min(resp.GetGrade(), 255)), Why: reason(resp.GetWhy()), Sources: resp.GetSources(), Dispute: reason(resp.GetDispute()),
		Fetching: resp.GetRepairing(), Stopping: resp.GetStopping(), AvoidsLeading: resp.GetAvoidsLeading(), Zone: Text(reason(resp.GetZone()))}
	switch {
	case c.Grade != 0:
	case resp.GetUnfit():
		c.Grade, c.Why = Damaged, reason(resp.GetProblem())
	default:
		c.Grade, c.Dispute = Well, reason(resp.GetProblem())
	}
	return c
}

// maxText limits a reason in a response.
const maxText = 500

// Text returns an error as a reason in a response, or "" for nil.
func Text(err error) string {
	if err == nil {
		return ""
	}
	s := err.Error()
	return strings.ToValidUTF8(s[:min(len(s), maxText)], "\uFFFD")
}

func reason(text string) error {
	if text == "" {
		return nil
	}
	return errors.New(text)
}
