package swoosh

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"
)

// A dead machine sends no reset, so it looks like a slow request. A short timeout would end both. Instead, a request
// that takes long is accompanied by probes, which any running node answers at once.
const (
	probeInterval = time.Second
	probeTimeout  = 1500 * time.Millisecond
)

// abandonIfSilent calls abandon if an endpoint is silent while another one responds. It returns when ctx ends.
func (c *Client) abandonIfSilent(ctx context.Context, at int, abandon func()) {
	ticker := time.NewTicker(probeInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		// A refused connection is no silence: a node that shuts down still finishes its requests.
		if !errors.Is(c.probe(ctx, at), context.DeadlineExceeded) {
			continue
		}
		for other := range c.config.Endpoints {
			if other != at && c.probe(ctx, other) == nil {
				abandon()
				return
			}
		}
	}
}

func (c *Client) probe(ctx context.Context, at int) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	sent, err := http.NewRequestWithContext(ctx, http.MethodGet, c.config.Endpoints[at]+"/health/live", http.NoBody)
	if err != nil {
		return err
	}
	received, err := c.http[at].Do(sent)
	if err != nil {
		return err
	}
	return received.Body.Close()
}

// otherClusterFilter recognises, during one call, the endpoints whose name or address now leads to another cluster.
// A cluster that is restored from a backup has a new id too. So after each endpoint was tried, such a response counts,
// unless a node of the expected cluster has responded.
type otherClusterFilter struct {
	client              *Client
	hasOwnNodeResponded bool
}

// check returns an error if an attempt, counted from 0, has not reached the expected cluster.
func (f *otherClusterFilter) check(reply *response, attempt int) error {
	expected, endpoints := f.client.config.ClusterID, len(f.client.config.Endpoints)
	if reported := f.client.reportedID.Load(); reported != nil {
		expected = *reported
	}
	switch responder := reply.header.Get("X-Swoosh-Cluster"); {
	case endpoints == 1 || expected == "" || responder == "":
	case responder == expected:
		f.hasOwnNodeResponded = true
	case f.hasOwnNodeResponded || attempt < endpoints:
		return fmt.Errorf("an endpoint leads to the cluster %s, not to %s; check the addresses and DNS", responder, expected)
	}
	return nil
}
