package main

import (
	"testing"
	"time"
)

func TestAPublisherIsNeverAWholePeriodBehindItsSchedule(t *testing.T) {
	const last = 30
	for _, turn := range []struct {
		period, answered, due time.Duration
		skipped               int64
	}{
		{period: 100, answered: 40, due: 130},
		{period: 100, answered: 229, due: 130},
		{period: 100, answered: 230, due: 230, skipped: 1},
		{period: 100, answered: 5000, due: 4930, skipped: 48},
		{period: 0, answered: 5000, due: last},
	} {
		if due, skipped := nextTurn(last, turn.period, turn.answered); due != turn.due || skipped != turn.skipped {
			t.Errorf("%+v gave %v, %v", turn, due, skipped)
		}
	}
}

func TestNeitherOtherProgramsNorStolenTimeNorForbiddenCoresCountAsIdle(t *testing.T) {
	isUsable := func(core int) bool { return core == 0 }
	before := parseCoreTimes("cpu0 0 0 0 500 0 0 0 0 0 0\n", isUsable)
	after := parseCoreTimes(`cpu  20 30 10 620 5 0 5 10 0 0
cpu0 20 30 10 520 5 0 5 10 0 0
cpu1 0 0 0 100 0 0 0 0 0 0
ctxt 7
`, isUsable)
	if idle := after.idleSince(before); idle != 0.25 {
		t.Fatalf("the idle share is %v", idle)
	}
}
