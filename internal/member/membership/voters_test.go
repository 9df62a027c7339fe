package membership

import (
	"strings"
	"testing"
)

// parseSeats reads words such as "a:voter,self". A ready member is also coming.
func parseSeats(text string) (seats []seat) {
	for word := range strings.FieldsSeq(text) {
		id, traits, _ := strings.Cut(word, ":")
		is := func(trait string) bool { return strings.Contains(traits, trait) }
		seats = append(seats, seat{id: id, self: is("self"), voter: !is("spare") && !is("nonvoter"), spare: is("spare"),
			ready: is("ready"), coming: is("ready") || is("coming"), behind: is("behind"), stopping: is("stopping"), silent: is("silent")})
	}
	return seats
}

func TestNextReseating(t *testing.T) {
	for text, want := range map[string]reseating{
		"a:self b c d:spare,ready":                          {},
		"a:self b c:silent":                                 {},
		"a:self b c:silent d:spare,coming e:nonvoter,ready": {},
		"a:self b c:behind d:spare,ready":                   {},
		"a:self b c d:nonvoter,silent":                      {},
		"a:self b d:spare,ready":                            {promoteMember, "d"},
		"a:self b c:silent d:spare,silent e:spare,ready":    {promoteMember, "e"},
		"a:self,stopping b c d:spare,ready":                 {promoteMember, "d"},
		"a:self b c d:spare,silent":                         {removeMember, "d"},
		"a:self b:stopping c:silent d e:spare,ready":        {demoteMember, "c"},
		"a:self b:behind c:stopping d":                      {demoteMember, "c"},
		"a:self,stopping b:stopping c d":                    {demoteMember, "b"},
		"a:self,stopping b:behind c d":                      {demoteMember, "a"},
		"a b:behind c:self d":                               {demoteMember, "b"},
		"a b c d:self":                                      {demoteMember, "c"},
	} {
		if got := nextReseating(parseSeats(text), 3); got != want {
			t.Errorf("%s: got %v, want %v", text, got, want)
		}
	}
}

func TestAwaitsSuccessor(t *testing.T) {
	for text, want := range map[string]bool{
		"a b c":                       false,
		"a b c d:spare,stopping":      false,
		"a b c d:nonvoter,ready":      false,
		"a:spare b c d e:spare,ready": false,
		"a b c d:spare,coming":        true,
		"a b c d":                     true,
	} {
		if got := awaitsSuccessor(parseSeats(text), 3, "a"); got != want {
			t.Errorf("%s: got %v", text, got)
		}
	}
}
