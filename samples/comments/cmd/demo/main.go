// Command demo runs the server of samples/comments in three regions on this machine. All regions write comments and replies,
// while one is cut off and comes back. The demo checks each page that it reads, and plots how far the regions lag behind each
// other.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"reflect"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/martinelli-go/martinelli/samples/comments"
)

const (
	// isolatedRegion is the region that loses its links.
	isolatedRegion = "asia"
	// Each region writes and reads once per round.
	roundInterval = 200 * time.Millisecond
	// timeout is the timeout for starting the regions, for a call, and for the wait until the regions agree.
	timeout = 30 * time.Second
)

var (
	regionNames = []string{"eu", "us", isolatedRegion}
	remarks     = []string{"Cherries and leather.", "Too young?", "Good with lamb.", "Decant it."}
)

func main() {
	server := flag.String("server", "bin/comments", "the `program` that was built from samples/comments/cmd/comments")
	plot := flag.String("plot", "bin/regions-lag.png", "the `file` of the plot, PNG or SVG")
	cut := flag.Duration("cut", 8*time.Second, "for how long "+isolatedRegion+" is cut off")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE)
	err := run(ctx, *server, *plot, *cut)
	if err != nil && ctx.Err() != nil {
		err = errors.New("interrupted; all regions have stopped")
	}

	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "demo:", err)
		os.Exit(1)
	}
}

// demo records what has been written and read so far.
type demo struct {
	*deployment
	startTime time.Time
	rounds    int
	written   map[string][]write       // by region, the oldest first
	pages     map[string]comments.Page // the latest page of each region
	lags      lags
}

// write is a comment that its region has acknowledged.
type write struct {
	id string
	at time.Time
}

func run(ctx context.Context, server, plot string, cut time.Duration) error {
	fmt.Println("Starting three regions:", strings.Join(regionNames, ", "))
	w, err := start(ctx, server)
	if err != nil {
		return err
	}
	defer w.close()

	d := &demo{deployment: w, startTime: time.Now(), written: map[string][]write{}, pages: map[string]comments.Page{}}

	if err := d.runPhase(ctx, "Each region comments on a Rioja, and answers the others.", 3*time.Second); err != nil {
		return err
	}

	w.cut()
	d.lags.cut = time.Since(d.startTime)
	if err := d.runPhase(ctx, isolatedRegion+" is cut off. Both sides go on writing.", cut); err != nil {
		return err
	}

	w.heal()
	d.lags.healed = time.Since(d.startTime)
	if err := d.runPhase(ctx, "The links are back.", 4*time.Second); err != nil {
		return err
	}
	if err := d.awaitAgreement(ctx); err != nil {
		return err
	}

	fmt.Printf("\nAll regions show the same %d comments and answers. No write has failed.\n", d.pages[isolatedRegion].Count)
	fmt.Println("No page had an answer without its comment, or a wrong count.")
	if err := d.lags.draw(plot); err != nil {
		return err
	}

	fmt.Println("The plot of the lag is in", plot)
	return nil
}

// runPhase runs rounds for the given duration, and prints one line per second.
func (d *demo) runPhase(ctx context.Context, title string, duration time.Duration) error {
	fmt.Printf("\n%s\n%6s %6s %6s %6s   greatest lag\n", title, "count:", regionNames[0], regionNames[1], regionNames[2])
	tick := time.NewTicker(roundInterval)
	defer tick.Stop()

	for end := time.Now().Add(duration); time.Now().Before(end); <-tick.C {
		if err := d.write(ctx); err != nil {
			return err
		}
		if err := d.read(ctx); err != nil {
			return err
		}

		lag := d.lags.add(time.Since(d.startTime), d.lag)
		d.rounds++
		if d.rounds%int(time.Second/roundInterval) == 0 {
			fmt.Printf("%4.0f s", time.Since(d.startTime).Seconds())
			for _, name := range regionNames {
				fmt.Printf(" %6d", d.pages[name].Count)
			}
			fmt.Printf("   %5.2f s %s\n", lag.Seconds(), strings.Repeat("█", min(40, int(4*lag.Seconds()))))
		}
	}

	return nil
}

// write adds a comment in each region. In every other round, it is a reply to the newest comment from another region.
func (d *demo) write(ctx context.Context) error {
	for _, name := range regionNames {
		var parentID, id string
		for _, c := range d.pages[name].Comments {
			if d.rounds%2 == 1 && !strings.HasPrefix(c.Text, name) {
				parentID = c.ID
			}
		}

		text := name + ": " + remarks[d.rounds%len(remarks)]
		if err := d.call(ctx, name, "Comment", map[string]string{"text": text, "answers": parentID}, &id); err != nil {
			return err
		}

		d.written[name] = append(d.written[name], write{id, time.Now()})
	}

	return nil
}

// read fetches the page of each region, and checks that it is consistent.
func (d *demo) read(ctx context.Context) error {
	for _, name := range regionNames {
		var page comments.Page
		if err := d.call(ctx, name, "Page", struct{}{}, &page); err != nil {
			return err
		}
		if page.Count != int64(len(page.Comments)) {
			return fmt.Errorf("%s shows %d comments, and counts %d", name, len(page.Comments), page.Count)
		}

		for _, c := range page.Comments {
			if c.Answers != "" && !hasComment(page, c.Answers) {
				return fmt.Errorf("%s shows the answer %s without its comment", name, c.ID)
			}
		}

		d.pages[name] = page
	}

	return nil
}

func hasComment(page comments.Page, id string) bool {
	return slices.ContainsFunc(page.Comments, func(c comments.Comment) bool { return c.ID == id })
}

// lag returns the age of the oldest comment written in the region from that is missing on the page of the region to.
func (d *demo) lag(from, to string) time.Duration {
	for _, w := range d.written[from] {
		if !hasComment(d.pages[to], w.id) {
			return time.Since(w.at)
		}
	}

	return 0
}

// awaitAgreement polls until all regions show the same page, with all comments that were written.
func (d *demo) awaitAgreement(ctx context.Context) error {
	differs := func(name string) bool {
		return !reflect.DeepEqual(d.pages[name], d.pages[isolatedRegion]) || len(d.pages[name].Comments) != d.rounds*len(regionNames)
	}
	for end := time.Now().Add(timeout); slices.ContainsFunc(regionNames, differs); time.Sleep(roundInterval) {
		if time.Now().After(end) {
			return fmt.Errorf("the regions still differ after %v", timeout)
		}
		if err := d.read(ctx); err != nil {
			return err
		}
	}

	return nil
}
