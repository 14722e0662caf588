package swoosh

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"
)

// hlc is a value of a hybrid logical clock: milliseconds since 1970, and a counter within the millisecond.
type hlc struct{ ms, counter int64 }

func later(a, b hlc) hlc {
	if a.ms > b.ms || a.ms == b.ms && a.counter > b.counter {
		return a
	}
	return b
}

// clock makes timestamps, each later than the one before and than all that the cluster has reported.
type clock struct {
	mu         sync.Mutex
	offset     time.Duration // the cluster's time minus this machine's, once a refusal has shown it
	last, seen hlc
}

func (c *clock) next() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	newest := later(c.last, c.seen)
	c.last = later(hlc{time.Now().Add(c.offset).UnixMilli(), 0}, hlc{newest.ms, newest.counter + 1})
	return fmt.Sprintf("%s+00:00#%d", time.UnixMilli(c.last.ms).UTC().Format("2006-01-02T15:04:05.000"), c.last.counter)
}

// observe takes a timestamp from a response. Some responses have none.
func (c *clock) observe(text string) {
	timeText, counterText, _ := strings.Cut(text, "#")
	at, timeErr := time.Parse(time.RFC3339, timeText)
	counter, counterErr := strconv.ParseInt(counterText, 10, 32)
	if timeErr != nil || counterErr != nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.seen = later(c.seen, hlc{at.UnixMilli(), counter})
}

// set makes the clock follow the cluster's time.
func (c *clock) set(now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.offset, c.last = time.Until(now), hlc{}
}
