//go:build js

package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"time"

	"github.com/martinelli-go/martinelli/integration/bench/internal/edge/things"
)

// frame is the pause of a page that writes once for each picture.
const frame = 16 * time.Millisecond

// timeWrites adds to a set online. Then it opens the store without a silo, and does the same. Last it writes to another set
// online, with pauses, and to a third in a loop that is ten times as long. That one fills the journal several times.
func timeWrites(ctx context.Context, user string) (result, error) {
	count, err := strconv.Atoi(os.Args[2])
	if err != nil {
		return nil, err
	}

	key := rand.Int64()
	online, err := write(ctx, user, "/edge", key, count, 0)
	if err != nil {
		return nil, err
	}

	offline, err := write(ctx, user, "", key, count, 0)
	if err != nil {
		return nil, err
	}

	paused, err := write(ctx, user+"-paused", "/edge", rand.Int64(), count, frame)
	if err != nil {
		return nil, err
	}

	long, err := write(ctx, user+"-long", "/edge", rand.Int64(), 10*count, 0)
	return result{"Online": online, "Offline": offline, "Paused": paused, "Long": long}, err
}

func write(ctx context.Context, user, sync string, key int64, count int, pause time.Duration) (times []any, err error) {
	n, err := open(ctx, user, sync)
	if err != nil {
		return nil, err
	}

	set := things.Sets.At(n, key)
	if err := n.Hold(ctx, set); err != nil {
		return nil, err
	}

	for range count {
		e := fmt.Sprintf("%024x", rand.Uint64())
		began := now()
		if err := set.Add(ctx, e); err != nil {
			return nil, err
		}

		times = append(times, now()-began)
		time.Sleep(pause)
	}

	if sync != "" {
		if err := n.Flush(ctx); err != nil {
			return nil, err
		}
	}

	return times, n.Close()
}
