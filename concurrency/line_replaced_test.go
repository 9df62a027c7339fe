package concurrency

import "testing"

func TestLateScanOfAnotherStoreMakesNobodyFirst(t *testing.T) {
	me := spot{created: 5, key: "name/me"}
	l := &line{spots: []spot{me}}
	l.learn([]spot{{created: 100, key: "name/elsewhere"}}, 101)
	if ahead, all := l.before(me); all {
		t.Errorf("the line takes %v for all places ahead, want it to scan again", ahead)
	}
}
