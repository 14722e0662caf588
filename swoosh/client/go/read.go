package swoosh

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"strings"
)

// State is the state of a project.
type State struct {
	Hash    string                     `json:"state_hash"` // for Proposal.DecidedOn
	Index   int64                      `json:"index"`      // the last log entry that it includes
	HLCLast string                     `json:"hlc_last"`
	Regions map[string]json.RawMessage `json:"projection"`
}

// Region decodes one region, such as "Tasks", as json.Unmarshal does.
func (s *State) Region(name string, into any) error {
	region, ok := s.Regions[name]
	if !ok {
		return fmt.Errorf("swoosh: the region %s was not read", name)
	}
	return json.Unmarshal(region, into)
}

// State reads the named regions of a project, or all. It includes every step that was accepted before the call.
// If there is no such project, the error is a RefusedError with the code UNKNOWN_PROJECT.
func (c *Client) State(ctx context.Context, project string, regions ...string) (*State, error) {
	query := url.Values{"project": {project}, "consistency": {"linearizable"}}
	if len(regions) > 0 {
		query.Set("projection", strings.Join(regions, ","))
	}
	var state State
	if err := c.Get(ctx, "/state", query, &state); err != nil {
		return nil, err
	}
	c.clock.observe(state.HLCLast)
	return &state, nil
}

// WaitReady waits until a new project has its license. Before that, it refuses steps.
func (c *Client) WaitReady(ctx context.Context, project string) error {
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	var pauses backoff
	for {
		state, err := c.State(ctx, project, "Lifecycle")
		if err != nil {
			return err
		}
		var lifecycle struct{ Phase string }
		if err := state.Region("Lifecycle", &lifecycle); err != nil || lifecycle.Phase != "BOOT" {
			return err
		}
		if pauses.wait(ctx, 0); ctx.Err() != nil {
			return fmt.Errorf("swoosh: %s has no license yet; see `swoosh status`: %w", project, ctx.Err())
		}
	}
}

// Get reads any route, and decodes its JSON response as json.Unmarshal does.
func (c *Client) Get(ctx context.Context, path string, query url.Values, into any) error {
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	if len(query) > 0 {
		path += "?" + query.Encode()
	}
	reply, _, err := c.deliver(ctx, request{path: "/" + strings.TrimPrefix(path, "/")})
	if err != nil {
		return err
	}
	if !reply.ok() {
		return reply.refusal()
	}
	if err := json.Unmarshal(reply.body, into); err != nil {
		return fmt.Errorf("swoosh: cannot decode the response to GET %s: %w", path, err)
	}
	return nil
}
