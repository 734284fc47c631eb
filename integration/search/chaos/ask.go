package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/integration/internal/register"
	"github.com/martinelli-go/martinelli/txn"
)

// This file has clients that are child processes. Each has its own number in the fabric, so the proxies can keep it from
// some silos; the clients in the parent always reach all. ask is the child's side, and childClient the parent's. The parent
// writes each operation to the child's stdin as a line of JSON, and records the reply in the history.

// askCommand, as the first argument, makes the program such a client. Only the parent process uses it.
const askCommand = "ask"

// question is what such a client is asked to do; reply is what came of it. Each is a line of JSON.
type question struct {
	Number    int64         `json:"number"`
	Operation *operation    `json:"operation"`
	Within    time.Duration `json:"within"`
}

type reply struct {
	Number  int64         `json:"number"`
	Seen    register.Seen `json:"seen"`
	Outcome outcome       `json:"outcome"`
	Error   string        `json:"error,omitempty"`
	Block   txn.ID        `json:"block,omitzero"`   // whose fate is unknown
	Result  txn.Result    `json:"result,omitempty"` // of an inquiry
}

// ask performs the operations that it reads from stdin, concurrently, until stdin ends.
func ask(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) error {
	flags := flag.NewFlagSet(askCommand, flag.ContinueOnError)
	flags.SetOutput(stderr)
	place := flags.Int("place", 0, "in the fabric")
	silos := flags.String("silos", "", "what all advertise")
	fault := flags.String("mutate", "", "the safety check that is switched off")
	flags.Func("tunings", "a choice for tuning.Set", tuning.Set)

	if err := flags.Parse(args); err != nil {
		return err
	}
	if err := switchOff(*fault); err != nil {
		return err
	}

	net.DefaultResolver = resolver(*place)
	connecting, connected := context.WithTimeout(ctx, startWithin)
	defer connected()

	c, err := cluster.Connect(connecting, cluster.Config{Silos: *silos, Grains: shared(), Logger: quiet(stderr), TrustNetwork: true})
	if err != nil {
		return err
	}
	defer c.Close() // silos that are gone need no farewell

	fmt.Fprintln(stdout, saysServing)
	var mu sync.Mutex // of stdout
	for in := json.NewDecoder(stdin); ; {
		var q question
		if err := in.Decode(&q); err != nil || q.Operation == nil {
			return nil // the parent has gone
		}

		go func() { // ends with the operation's deadline, or with the process
			bounded, cancel := context.WithTimeout(ctx, q.Within)
			defer cancel()

			seen, err := perform(bounded, c, q.Operation)
			a := reply{Number: q.Number, Seen: seen, Outcome: classify(err), Result: q.Operation.Result}
			if err != nil {
				a.Error = err.Error()
			}
			if a.Outcome == unknown {
				a.Block, _ = txn.IDOf(err) // zero where there is none
			}

			line, err := json.Marshal(a)
			if err != nil {
				panic(err) // texts and numbers are encodable
			}

			mu.Lock()
			defer mu.Unlock()

			fmt.Fprintf(stdout, "%s\n", line) // if this fails, the parent counts the call as unanswered
		}()
	}
}

// childClient is such a client, as its parent sees it. Its methods may be called from any goroutine.
type childClient struct {
	place   int
	proc    *process
	history *history

	mu      sync.Mutex
	next    int64
	waiting map[int64]chan reply // each with room for one
}

// startChildClient starts a client at a place in the fabric, and returns when it is connected.
func (r *run) startChildClient(ctx context.Context, place int) (*childClient, error) {
	o := &childClient{place: place, history: r.history, waiting: map[int64]chan reply{}}
	log := filepath.Join(r.dir, fmt.Sprintf("client-%d.log", place))
	var err error
	o.proc, err = spawn(log, o.hear, askCommand, "--place", fmt.Sprint(place), "--silos", r.join(), "--mutate", r.mutate, "--tunings", r.tunings)
	if err != nil {
		return nil, fmt.Errorf("start client %d: %w", place, err)
	}

	r.childClients = append(r.childClients, o)
	if _, err := o.proc.Hear(ctx, startWithin); err != nil {
		return nil, fmt.Errorf("client %d is not connected (its log is %s): %w", place, log, err)
	}

	return o, nil
}

func (o *childClient) hear(line []byte) {
	var a reply
	if json.Unmarshal(line, &a) != nil {
		return
	}

	o.mu.Lock()
	waits := o.waiting[a.Number]
	delete(o.waiting, a.Number)
	o.mu.Unlock()

	if waits != nil {
		waits <- a
	}
}

// errSilent is the error of a client that has not answered, long after the deadline.
var errSilent = errors.New("the client did not answer")

// call has an operation done and writes it down. The times are those of this process, a little longer than
// the client's own.
func (o *childClient) call(op *operation, within time.Duration) error {
	o.history.begin(op, within)
	waits := make(chan reply, 1)
	o.mu.Lock()
	o.next++
	number := o.next
	o.waiting[number] = waits
	line, err := json.Marshal(question{number, op, within})
	if err == nil {
		err = o.proc.Tell(string(line)) // under the lock: lines are whole
	}
	o.mu.Unlock()

	if err != nil {
		return err
	}

	limit := time.NewTimer(within + givenUp)
	defer limit.Stop()

	select {
	case a := <-waits:
		op.Result = a.Result
		if a.Outcome == unknown && op.Kind != inquiry {
			op.Block = a.Block
		}

		o.history.endAs(op, a.Seen, a.Outcome, a.Error)
		if a.Outcome != done {
			return errors.New(a.Error)
		}

		return nil
	case <-o.proc.Exited():
		return fmt.Errorf("client %d: %w: %s", o.place, errSilent, o.proc.status())
	case <-limit.C:
		return fmt.Errorf("client %d: %w", o.place, errSilent)
	}
}

// reaches lets the client connect only to the given silos from now on. Without arguments it reaches all.
func (o *childClient) reaches(r *run, silos ...int) {
	for s := 1; s <= len(r.silos); s++ {
		open := len(silos) == 0
		for _, to := range silos {
			open = open || s == to
		}

		if open {
			r.fabric.unshut(o.place, s)
		} else {
			r.fabric.shut(o.place, s)
		}
	}
}
