package swoosh

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"
)

func TestTheLastKnownAddressesServeWhileDNSIsSilentOrFails(t *testing.T) {
	answers, listening := make(chan []string, 1), "127.0.0.2:80"
	dialer := rememberingDialer{
		lookUp: func(string) ([]string, error) {
			if addresses, ok := <-answers; ok {
				return addresses, nil
			}
			return nil, errors.New("no such host")
		},
		dial: func(_ context.Context, _, address string) (net.Conn, error) {
			if address != listening {
				return nil, errors.New("cannot reach " + address)
			}
			return nil, nil
		},
	}
	connect := func(when string) {
		for deadline := time.Now().Add(30 * time.Second); time.Now().Before(deadline); {
			if _, err := dialer.dialContext(context.Background(), "tcp", "node.test:80"); err == nil {
				return
			}
		}
		t.Fatal("no connection " + when)
	}
	answers <- []string{"127.0.0.1", "127.0.0.2"}
	connect("while DNS is silent")
	listening = "127.0.0.3:80"
	answers <- []string{"127.0.0.3"}
	connect("after the node has moved")
	close(answers)
	connect("while DNS fails")
}

func TestOnlyALongDenialGivesUpTheAddresses(t *testing.T) {
	name, now, denied := hostName{}, time.Now(), &net.DNSError{IsNotFound: true}
	name.record([]string{"127.0.0.1"}, nil, now)
	name.record(nil, denied, now)
	name.record(nil, &net.DNSError{IsTimeout: true}, now.Add(time.Hour))
	equal(t, "after a timeout", len(name.addresses), 1)
	name.record(nil, denied, now.Add(time.Hour))
	equal(t, "after a long denial", len(name.addresses), 0)
}

func TestASlowAnswerIsWaitedForWhileDNSWorks(t *testing.T) {
	dialer := rememberingDialer{lookUp: func(string) ([]string, error) { return nil, nil }}
	for _, works := range []bool{true, false} {
		before := time.Now()
		until := dialer.ensureLookup("node.test", &hostName{wasAnsweredInTime: works}).waitUntil
		equal(t, "waits", works && until.Sub(before) >= slowAnswerTimeout || time.Until(until) > freshAnswerTimeout, works)
	}
}
