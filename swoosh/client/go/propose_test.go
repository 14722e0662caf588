package swoosh

import (
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"
)

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func outcome(_ *Accepted, err error) string {
	var refused *RefusedError
	var unknown *UnknownError
	switch {
	case err == nil:
		return "accepted"
	case errors.As(err, &refused):
		return refused.Code
	case errors.Is(err, ErrUnavailable):
		return "unavailable"
	case errors.As(err, &unknown):
		return "unknown"
	}
	return err.Error()
}

func TestOutcomeAfterEachSeriesOfAttempts(t *testing.T) {
	attempts := map[string]struct {
		status int
		body   string
		err    error
	}{
		"ok":       {200, `{"state_post_hash": "h"}`, nil},
		"html":     {200, `<html>`, nil},
		"guard":    {409, `{"code": "GUARD_REJECTED"}`, nil},
		"stale":    {409, `{"code": "STALE_STATE", "state_hash": "h"}`, nil},
		"old":      {409, `{"code": "HLC_REGRESSION"}`, nil},
		"limited":  {429, `{"code": "RATE_LIMITED"}`, nil},
		"bug":      {500, `{"code": "INTERNAL"}`, nil},
		"gateway":  {502, `Bad Gateway`, nil},
		"election": {503, `{"code": "NO_LEADER", "admitted": false}`, nil},
		"timeout":  {503, `{"code": "OUTCOME_UNKNOWN", "admitted": null}`, nil},
		"down":     {err: &net.OpError{Op: "dial", Err: errors.New("refused")}},
		"reset":    {err: &net.OpError{Op: "read", Err: errors.New("reset")}},
	}
	for series, want := range map[string]string{
		"down reset gateway ok": "accepted",
		"old ok":                "accepted",
		"reset guard ok":        "accepted",
		"down election limited": "unavailable",
		"election guard":        "GUARD_REJECTED",
		"reset stale":           "STALE_STATE",
		"bug":                   "INTERNAL",
		"reset guard":           "unknown",
		"timeout down":          "unknown",
		"gateway election":      "unknown",
		"html":                  "unknown",
	} {
		ctx, cancel := context.WithCancel(context.Background())
		left, keys := strings.Fields(series), map[any]bool{}
		scripted := roundTripper(func(r *http.Request) (*http.Response, error) {
			var sent map[string]any
			equal(t, series, json.NewDecoder(r.Body).Decode(&sent), nil)
			keys[sent["idem_key"]] = true
			next := attempts[left[0]]
			if left = left[1:]; len(left) == 0 {
				cancel()
			}
			if next.err != nil {
				return nil, next.err
			}
			return &http.Response{StatusCode: next.status, Body: io.NopCloser(strings.NewReader(next.body))}, nil
		})
		key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
		client := must(New(Config{Endpoints: []string{"http://a.test"}, Key: key, ClusterID: "c", Transport: scripted}))
		equal(t, series, outcome(client.Propose(ctx, Proposal{Transition: "T", DecidedOn: "g"})), want)
		equal(t, series+": attempts left", len(left), 0)
		equal(t, series+": keys", len(keys), 1)
		cancel()
	}
}

func TestOnlyAProblemOfAllNodesIsWaitedFor(t *testing.T) {
	for code, want := range map[string]time.Duration{"OVERLOADED": 2 * time.Second, "NO_LEADER": 0} {
		reply := response{503, http.Header{"Retry-After": {"2"}}, []byte(`{"code": "` + code + `"}`)}
		equal(t, code, reply.retryAfter(), want)
	}
}
