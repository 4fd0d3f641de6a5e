// Command kfake serves one broker of franz-go's kfake, a Kafka implementation for tests, so that
// the harness can run it as a process.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"net"
	"os"
	"os/signal"
	"syscall"

	"github.com/twmb/franz-go/pkg/kfake"
)

// address is a host and port that need not resolve on this machine.
type address string

func (a address) Network() string { return "tcp" }
func (a address) String() string  { return string(a) }

// advertising is a listener that reports another address. kfake has no setting for the advertised
// address, and tells clients what its listener reports.
type advertising struct {
	net.Listener
	advertised address
}

func (l advertising) Addr() net.Addr { return l.advertised }

func main() {
	listen := flag.String("listen", "127.0.0.1:9092", "the `HOST:PORT` to listen on")
	advertise := flag.String("advertise", "", "the `HOST:PORT` for clients (default: -listen)")
	dataDir := flag.String("data-dir", "", "the `DIRECTORY` for data (default: memory only)")
	syncWrites := flag.Bool("sync-writes", false, "fsync each batch before acknowledging it")
	flag.Parse()
	if flag.NArg() > 0 {
		log.Fatalf("unexpected argument %q; see -help", flag.Arg(0))
	}
	if *advertise == "" {
		*advertise = *listen
	}
	if err := serve(*listen, *advertise, *dataDir, *syncWrites); err != nil {
		log.Fatal(err)
	}
}

// serve runs the broker until SIGINT or SIGTERM, and then shuts it down gracefully.
func serve(listen, advertise, dataDir string, syncWrites bool) error {
	if _, _, err := net.SplitHostPort(advertise); err != nil {
		return fmt.Errorf("the advertised address must be HOST:PORT: %w", err)
	}
	options := []kfake.Opt{
		kfake.NumBrokers(1),
		kfake.WithLogger(kfake.BasicLogger(os.Stdout, kfake.LogLevelInfo)),
		kfake.ListenFn(func(network, _ string) (net.Listener, error) {
			listener, err := net.Listen(network, listen)
			if err != nil {
				return nil, err
			}
			return advertising{listener, address(advertise)}, nil
		}),
	}
	if dataDir != "" {
		options = append(options, kfake.DataDir(dataDir))
	}
	if syncWrites {
		options = append(options, kfake.SyncWrites())
	}

	stopped, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer cancel()
	cluster, err := kfake.NewCluster(options...)
	if err != nil {
		return err
	}
	defer cluster.Close()
	log.Printf("listening on %s, advertised as %s", listen, advertise)
	<-stopped.Done()
	return nil
}
