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
