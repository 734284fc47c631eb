package trial

import (
	"cmp"
	"compress/gzip"
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// This file has the scenario wine, in which nodes replay real users' ratings and compute recommendations from their own
// replicas. Its outcome is the share of favourites that had been recommended to their user just before.

// WinesDir is where the X-Wines data set lies, seen from the root of the repository.
const WinesDir = "../shared/data/xwines"

// Wines is who likes which wine, from: de Azambuja, Morais, Filipe, "X-Wines: A Wine Dataset for Recommender Systems
// and Machine Learning", Big Data and Cognitive Computing 7(1), 2023.
type Wines struct {
	dir   string
	users [][]uint64 // the picks of each user, oldest first
}

// A pick is a user and a wine in one number.
func pick(user, wine uint32) uint64       { return uint64(user)<<32 | uint64(wine) }
func unpick(p uint64) (user, wine uint32) { return uint32(p >> 32), uint32(p) }

// LoadWines reads ratings.csv.gz in dir. A rating of 4 or more makes a favourite.
func LoadWines(dir string) (*Wines, error) {
	file := filepath.Join(dir, "ratings.csv.gz")
	f, err := os.Open(file)
	if err != nil {
		return nil, fmt.Errorf("the wine scenario needs the X-Wines data set: %w", err)
	}
	defer f.Close()

	users, err := readRatings(f)
	if err != nil {
		return nil, fmt.Errorf("%s is not the ratings of X-Wines: %w", file, err)
	}

	return &Wines{dir, users}, nil
}

// Hash is equal for equal data.
func (d *Wines) Hash() (h uint64) {
	for _, picks := range d.users {
		for _, p := range picks {
			h = h*1099511628211 + p
		}
	}

	return h
}

func readRatings(compressed io.Reader) (users [][]uint64, err error) {
	text, err := gzip.NewReader(compressed)
	if err != nil {
		return nil, err
	}

	rows := csv.NewReader(text)
	want := []string{"RatingID", "UserID", "WineID", "Vintage", "Rating", "Date"}
	if header, err := rows.Read(); err != nil || !slices.Equal(header, want) {
		return nil, fmt.Errorf("the first line must name the columns %v", want)
	}

	type rating struct {
		pick uint64
		date string
	}

	byUser := map[uint64][]rating{}
	for {
		row, err := rows.Read()
		if err == io.EOF {
			break
		} else if err != nil {
			return nil, err
		}

		user, err1 := strconv.ParseUint(row[1], 10, 32)
		wine, err2 := strconv.ParseUint(row[2], 10, 32)
		stars, err3 := strconv.ParseFloat(row[4], 64)
		if err := cmp.Or(err1, err2, err3); err != nil {
			line, _ := rows.FieldPos(0)
			return nil, fmt.Errorf("line %d: %w", line, err)
		}

		if stars >= 4 {
			byUser[user] = append(byUser[user], rating{pick(uint32(user), uint32(wine)), row[5]})
		}
	}

	if len(byUser) == 0 {
		return nil, errors.New("it has no rating of 4 or more")
	}

	for _, user := range slices.Sorted(maps.Keys(byUser)) {
		slices.SortStableFunc(byUser[user], func(a, b rating) int { return cmp.Compare(a.date, b.date) })
		var picks []uint64
		for _, r := range byUser[user] {
			picks = append(picks, r.pick)
		}

		users = append(users, picks)
	}

	return users, nil
}

// of returns the picks that a node replays: those of every n-th user, from a place that the seed decides.
func (d *Wines) of(w *writer) (picks []uint64) {
	first := int(w.Seed * 7919 % uint64(len(d.users)))
	for i := w.index; i < len(d.users) && len(picks) < w.updates(); i += w.Nodes {
		picks = append(picks, d.users[(first+i)%len(d.users)]...)
	}
	return picks
}

// The picks of all users.
var likes, suggestions = variable.Set[uint64]("likes"), variable.Set[uint64]("suggestions")

const recommended = 3

// wine: each node serves some users. An update adds a user's next favourite, and replaces that user's recommendations
// by what the node's replica suggests.
var wine = scenario{
	kinds: []grains.Kind{variable.SetKind(likes, number), variable.SetKind(suggestions, number)},
	count: func(ctx context.Context, c *census) {
		c.set(ctx, likes)
		c.set(ctx, suggestions)
	},
	updates: func(w *writer) update {
		picks := w.wines.of(w)
		last := map[uint32][]uint64{}
		made := map[uint64]bool{}
		return func(ctx context.Context) (int, error) {
			if len(picks) == 0 {
				return 0, nil
			}

			liked := picks[0]
			picks = picks[1:]
			user, _ := unpick(liked)
			w.below++

			if slices.Contains(last[user], liked) {
				w.above++
			}

			changes := 1
			if made[liked] { // another vintage: the addition replaces the earlier one
				changes++
			}

			made[liked] = true
			if err := likes.On(w.at).Add(ctx, liked); err != nil {
				return 0, err
			}

			all, err := likes.On(w.at).All(ctx)
			if err != nil {
				return 0, err
			}

			now := recommend(slices.Collect(all), user)
			add := without(now, last[user])
			remove := without(last[user], now)
			last[user] = now

			return changes + len(add) + len(remove), suggestions.On(w.at).Change(ctx, add, remove)
		}
	},
}

// recommend returns the best picks for a user. Each other user votes for their own favourites, with as many votes as
// the two have favourites in common.
func recommend(favourites []uint64, user uint32) []uint64 {
	own := map[uint32]bool{}
	for _, p := range favourites {
		if other, wine := unpick(p); other == user {
			own[wine] = true
		}
	}

	votes := map[uint32]int{}
	score := map[uint64]int{}

	for _, p := range favourites {
		if other, wine := unpick(p); other != user && own[wine] {
			votes[other]++
		}
	}

	for _, p := range favourites {
		if other, wine := unpick(p); votes[other] > 0 && !own[wine] {
			score[pick(user, wine)] += votes[other]
		}
	}

	best := slices.SortedFunc(maps.Keys(score), func(a, b uint64) int { return cmp.Or(score[b]-score[a], cmp.Compare(a, b)) })
	return slices.Clone(best[:min(recommended, len(best))])
}
