//go:build cluster

// These tests need three real nodes, and kill the leader. tests/system/test_go_client.py runs them.

package swoosh

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

type object = map[string]any

func config() Config {
	return Config{
		Endpoints: strings.Fields(os.Getenv("SWOOSH_TEST_ENDPOINTS")),
		Key:       must(LoadKey(os.Getenv("SWOOSH_TEST_KEY"))),
	}
}

func newProject(t *testing.T, project, brief string) (context.Context, *Client) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	t.Cleanup(cancel)
	client := must(New(config()))
	must(client.Propose(ctx, Proposal{Project: project, Transition: "PROJECT_CREATED", Inputs: object{"brief": brief}}))
	equal(t, "ready", client.WaitReady(ctx, project), nil)
	return ctx, client
}

func addition(project, task string) Proposal {
	tasks := []object{{"id": task, "title": "a < b"}}
	return Proposal{Project: project, Transition: "TASKS_ADDED", Inputs: object{"tasks": tasks}}
}

func TestTextComesBackUnchanged(t *testing.T) {
	brief := "<b> & \u2028 \u2029 \\u2028 \"é\" 界 🚀\n\t\b\x7f"
	ctx, client := newProject(t, "text", brief)
	var meta struct{ Brief string }
	equal(t, "decoding", must(client.State(ctx, "text", "Meta")).Region("Meta", &meta), nil)
	equal(t, "brief", meta.Brief, brief)

	_, err := client.Propose(ctx, Proposal{Project: "nfd", Transition: "PROJECT_CREATED", Inputs: object{"brief": "e\u0301"}})
	equal(t, "the refusal names NFC", strings.Contains(fmt.Sprint(err), "NFC"), true)
	_, err = client.State(ctx, "nfd")
	equal(t, "read", outcome(nil, err), "UNKNOWN_PROJECT")
}

func TestAStaleDecisionIsRefusedUnlessItMayBeResubmitted(t *testing.T) {
	ctx, client := newProject(t, "stale", "b")
	before := must(client.State(ctx, "stale")).Hash
	step := Proposal{Project: "stale", Transition: "CONTROL_PAUSED", Inputs: object{"reason": "r"}}
	must(client.Propose(ctx, step))
	step.Transition, step.DecidedOn, step.IdemKey = "CONTROL_RESUMED", before, "resume"
	equal(t, "stale", outcome(client.Propose(ctx, step)), "STALE_STATE")
	step.Resubmit = true
	first, again := must(client.Propose(ctx, step)), must(client.Propose(ctx, step))
	equal(t, "duplicate", again.Duplicate, true)
	equal(t, "index", again.Index, first.Index)
}

func TestAMissingWindowIsFilledIn(t *testing.T) {
	ctx, client := newProject(t, "window", "b")
	hash := "sha256-" + strings.Repeat("a", 64)
	inputs := object{"content_hash": hash, "member_set_hash": hash, "environment_hash": hash}
	_, err := client.Propose(ctx, Proposal{Project: "window", Transition: "EXECUTION_BEGUN", Inputs: inputs})
	equal(t, "an unready project", outcome(nil, err), "GUARD_REJECTED")
	equal(t, "the window is missed", strings.Contains(fmt.Sprint(err), "names no window"), false)
}

func TestAWrongClockOrClusterIDIsCorrected(t *testing.T) {
	ctx, client := newProject(t, "wrong", "b")
	for task, offset := range map[string]time.Duration{"fast": time.Hour, "slow": -time.Hour} {
		client := must(New(config()))
		client.clock.offset = offset
		equal(t, task, outcome(client.Propose(ctx, addition("wrong", task))), "accepted")
	}
	pinned := config()
	pinned.ClusterID = "another"
	equal(t, "pinned", outcome(must(New(pinned)).Propose(ctx, addition("wrong", "id"))), "BAD_SIGNATURE")
	client.reportedID.Store(&pinned.ClusterID)
	equal(t, "restored", outcome(client.Propose(ctx, addition("wrong", "id"))), "accepted")
}

func TestEachStepIsAppliedOnceWhenTheLeaderIsKilled(t *testing.T) {
	const callers, each = 4, 10
	ctx, reader := newProject(t, "failover", "b")
	var health struct{ Consensus struct{ Leader string } }
	for health.Consensus.Leader == "" {
		must(0, reader.Get(ctx, "/health", nil, &health))
	}
	position := must(strconv.Atoi(strings.TrimPrefix(health.Consensus.Leader, "node-"))) - 1
	leader := must(os.FindProcess(must(strconv.Atoi(strings.Fields(os.Getenv("SWOOSH_TEST_PIDS"))[position]))))

	var accepted, duplicates atomic.Int64
	killing := config()
	killing.Transport = roundTripper(func(r *http.Request) (*http.Response, error) {
		reply, err := http.DefaultTransport.RoundTrip(r)
		if err == nil && r.Method == http.MethodPost && reply.StatusCode == http.StatusOK && accepted.Add(1) == each {
			reply.Body.Close() // the step is stored, but its caller does not learn that
			equal(t, "kill", leader.Kill(), nil)
			return nil, io.ErrUnexpectedEOF
		}
		return reply, err
	})
	client := must(New(killing))
	client.preferred.Store(int64(position))
	var running sync.WaitGroup
	for caller := 0; caller < callers; caller++ {
		running.Add(1)
		go func(caller int) {
			defer running.Done()
			for n := 0; n < each; n++ {
				if must(client.Propose(ctx, addition("failover", fmt.Sprintf("t-%d-%d", caller, n)))).Duplicate {
					duplicates.Add(1)
				}
			}
		}(caller)
	}
	running.Wait()

	var board struct{ Entries object }
	equal(t, "decoding", must(reader.State(ctx, "failover", "Tasks")).Region("Tasks", &board), nil)
	equal(t, "tasks", len(board.Entries), callers*each)
	equal(t, "the lost response was repeated", duplicates.Load() > 0, true)
}
