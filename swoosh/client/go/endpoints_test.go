package swoosh

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

func TestSlowResponsesDelayTheProbesWithinALimitAndForAWhile(t *testing.T) {
	var responses responseTimes
	responses.record(time.Minute)
	responses.record(time.Minute)
	if got := responses.overdueAfter(); got != probeDelayMax {
		t.Errorf("after slow responses: %v", got)
	}
	earlier := time.Now().Add(-time.Minute)
	responses.recordedAt.Store(&earlier)
	if got := responses.overdueAfter(); got != probeInterval {
		t.Errorf("a minute later: %v", got)
	}
}

func TestOnlyASilentEndpointIsAbandoned(t *testing.T) {
	for _, isSilent := range []bool{true, false} {
		ctx, cancel := context.WithCancel(context.Background())
		probes, wasAbandoned := 0, false
		nodes := roundTripper(func(r *http.Request) (*http.Response, error) {
			if r.URL.Host == "b.test" {
				return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
			}
			if probes++; probes == 2 {
				cancel()
			}
			if isSilent {
				<-r.Context().Done()
				return nil, r.Context().Err()
			}
			return nil, errors.New("connection refused")
		})
		client := must(New(Config{Endpoints: []string{"http://a.test", "http://b.test"}, Transport: nodes}))
		client.abandonIfSilent(ctx, 0, func() { wasAbandoned = true })
		equal(t, "abandoned", wasAbandoned, isSilent)
		cancel()
	}
}

func TestAnotherClusterCountsOnlyIfNoNodeOfOursResponds(t *testing.T) {
	nodes := roundTripper(func(r *http.Request) (*http.Response, error) {
		header := http.Header{"X-Swoosh-Cluster": {r.URL.Host}}
		return &http.Response{StatusCode: http.StatusOK, Header: header, Body: http.NoBody}, nil
	})
	for ours, want := range map[string]string{"b.test": "b.test", "restored": "a.test"} {
		client := must(New(Config{Endpoints: []string{"http://a.test", "http://b.test"}, Transport: nodes}))
		client.reportedID.Store(&ours)
		reply, _, err := client.deliver(context.Background(), request{path: "/projects"})
		equal(t, ours, must(reply, err).header.Get("X-Swoosh-Cluster"), want)
	}
}

func TestAGivenIDIsNeverRelaxed(t *testing.T) {
	for _, endpoints := range [][]string{{"http://a.test"}, {"http://a.test", "http://b.test"}} {
		ctx, cancel := context.WithCancel(context.Background())
		var attempts atomic.Int64
		nodes := roundTripper(func(*http.Request) (*http.Response, error) {
			if attempts.Add(1) == 4 {
				cancel()
			}
			return &http.Response{StatusCode: http.StatusOK, Header: http.Header{"X-Swoosh-Cluster": {"other"}}, Body: http.NoBody}, nil
		})
		_, _, err := must(New(Config{Endpoints: endpoints, ClusterID: "ours", Transport: nodes})).deliver(ctx, request{path: "/projects"})
		equal(t, "unavailable", errors.Is(err, ErrUnavailable), true)
		cancel()
	}
}

func TestHundredsOfRequestsShareOneProbe(t *testing.T) {
	var probes atomic.Int64
	nodes := roundTripper(func(r *http.Request) (*http.Response, error) {
		if r.URL.Host == "b.test" {
			return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
		}
		probes.Add(1)
		<-r.Context().Done()
		return nil, r.Context().Err()
	})
	client := must(New(Config{Endpoints: []string{"http://a.test", "http://b.test"}, Transport: nodes}))
	var requests sync.WaitGroup
	for i := 0; i < 300; i++ {
		requests.Add(1)
		go func() {
			defer requests.Done()
			ctx, cancel := context.WithCancel(context.Background())
			client.abandonIfSilent(ctx, 0, cancel)
		}()
	}
	requests.Wait()
	equal(t, "probes", probes.Load(), 1)
}
