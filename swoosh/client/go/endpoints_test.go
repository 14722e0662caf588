package swoosh

import (
	"context"
	"errors"
	"net/http"
	"testing"
)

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
		client := must(New(Config{Endpoints: []string{"http://a.test", "http://b.test"}, ClusterID: ours, Transport: nodes}))
		reply, _, err := client.deliver(context.Background(), request{path: "/projects"})
		equal(t, ours, must(reply, err).header.Get("X-Swoosh-Cluster"), want)
	}
}
