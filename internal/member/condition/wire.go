package condition

import (
	"cmp"
	"errors"
	"strings"

	"github.com/replkv/replkv/transport/peerpb"
)

// Encode adds c to a response.
func (c *Condition) Encode(resp *peerpb.CompareResponse) {
	resp.Grade = uint32(c.Grade)
	resp.Why = Text(c.Why)
	resp.Sources = c.Sources
	resp.Dispute = Text(c.Dispute)
	resp.Repairing = c.Fetching
	resp.Comparing = c.Comparing
	resp.Problem = resp.Dispute
	if c.Grade != DiskFull {
		resp.Problem = cmp.Or(resp.Why, resp.Dispute)
	}
	resp.Recorded = c.Recorded.Encode()
	if c.Recorded.IsOpen() {
		resp.Problem = cmp.Or(resp.Problem, "a dispute is open: "+c.Recorded.Text)
	}
}

// Encode returns d as a message, or nil if it is zero.
func (d Dispute) Encode() *peerpb.Dispute {
	if d == (Dispute{}) {
		return nil
	}
	return &peerpb.Dispute{Number: d.Number, Stage: uint32(d.Stage), Needs: uint32(d.Needs), Text: d.Text}
}

// DecodeDispute returns the dispute in a message, which may be nil.
func DecodeDispute(m *peerpb.Dispute) Dispute {
	return Dispute{Number: m.GetNumber(), Stage: Stage(min(m.GetStage(), 255)), Needs: int(min(m.GetNeeds(), 255)), Text: Text(reason(m.GetText()))}
}

// Decode returns the condition in a response.
func Decode(resp *peerpb.CompareResponse) Condition {
	return Condition{
		Grade:         Grade(min(resp.GetGrade(), 255)),
		Why:           reason(resp.GetWhy()),
		Sources:       resp.GetSources(),
		Dispute:       reason(resp.GetDispute()),
		Recorded:      DecodeDispute(resp.GetRecorded()),
		Comparing:     resp.GetComparing(),
		Fetching:      resp.GetRepairing(),
		Stopping:      resp.GetStopping(),
		AvoidsLeading: resp.GetAvoidsLeading(),
		Zone:          Text(reason(resp.GetZone())),
	}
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
