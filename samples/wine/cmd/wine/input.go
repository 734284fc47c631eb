package main

import (
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"

	"github.com/martinelli-go/martinelli/samples/wine"
	"github.com/martinelli-go/martinelli/samples/wine/internal/catalogue"
	"github.com/martinelli-go/martinelli/samples/wine/internal/label"
	"github.com/martinelli-go/martinelli/samples/wine/internal/walk"
)

const (
	// defaultDataDir is where the X-Wines data set is looked for, relative to the module or the working
	// directory.
	defaultDataDir = "../shared/data/xwines"
	// builtin is the value of --data that selects the built-in catalogue, which needs no directory.
	builtin = "builtin"

	dataUsage = "`directory` with the tables wines.csv and ratings.csv (or .csv.gz) and photos, as X-Wines has them, or " +
		builtin + " for the catalogue that comes with the program (default: " +
		defaultDataDir + " if it is there, otherwise " + builtin + ")"
)

// dataDir resolves --data to a directory or to builtin.
func dataDir(flag string) string {
	if flag != "" {
		return flag
	}

	for _, base := range []string{moduleDir(), "."} {
		dir := filepath.Join(base, filepath.FromSlash(defaultDataDir))
		if info, err := os.Stat(dir); err == nil && info.IsDir() {
			return dir
		}
	}

	return builtin
}

// moduleDir returns the nearest enclosing directory that has a go.mod, or else the working directory.
func moduleDir() string {
	workDir, err := os.Getwd()
	for dir := workDir; err == nil; dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir
		}
		if dir == filepath.Dir(dir) {
			break
		}
	}

	return "."
}

func loadCatalogue(dir string, seed uint64) (*catalogue.Catalogue, error) {
	if dir == builtin {
		return catalogue.Builtin(seed), nil
	}
	return catalogue.Load(dir)
}

// splitPhotographs splits the wines that have a photograph into those that the silos know (four in five) and those that they have
// never seen.
func splitPhotographs(c *catalogue.Catalogue, seed uint64) (known, unseen []string) {
	wines := c.Photographed()
	rng := rand.New(rand.NewPCG(seed, 0x70686f746f))
	rng.Shuffle(len(wines), func(i, j int) { wines[i], wines[j] = wines[j], wines[i] })
	n := len(wines) * 4 / 5
	slices.Sort(wines[:n])
	slices.Sort(wines[n:])

	return wines[:n], wines[n:]
}

// indexLabels indexes the photographs that the silos know.
func indexLabels(c *catalogue.Catalogue, seed uint64) (*label.Index, error) {
	known, _ := splitPhotographs(c, seed)
	photos := make(map[string][]byte, len(known))
	for _, id := range known {
		photo, err := c.Photo(id)
		if err != nil {
			return nil, err
		}
		photos[id] = photo
	}

	return label.New(photos)
}

// input is what the demonstration feeds the cluster with.
type input struct {
	dir       string
	catalogue *catalogue.Catalogue
	users     []string            // the users who have ratings, sorted
	favorites map[string][]string // by user
	// training and heldOut split favorites for measuring the hit rate.
	training, heldOut map[string][]string
	// trainingRatings are loaded before the hit rate is measured, and heldOutRatings afterwards.
	trainingRatings, heldOutRatings map[string][]wine.Rating
}

func (in *input) isRealData() bool { return in.dir != builtin }

// load reads the catalogue. It keeps at most maxUsers users, or all of them if maxUsers is 0.
func load(dir string, seed uint64, maxUsers int) (*input, error) {
	c, err := loadCatalogue(dir, seed)
	if err != nil {
		return nil, err
	}

	in := &input{
		dir: dir, catalogue: c, favorites: c.Favorites(),
		trainingRatings: map[string][]wine.Rating{}, heldOutRatings: map[string][]wine.Rating{},
	}
	ratings := c.RatingsByUser()
	in.users = slices.Sorted(maps.Keys(ratings))
	if maxUsers > 0 && maxUsers < len(in.users) {
		in.users = in.users[:maxUsers]
		maps.DeleteFunc(in.favorites, func(user string, _ []string) bool {
			_, included := slices.BinarySearch(in.users, user)
			return !included
		})
	}

	in.training, in.heldOut = walk.HoldOut(in.favorites, seed)
	for _, user := range in.users {
		for _, r := range ratings[user] {
			part := in.trainingRatings
			if slices.Contains(in.heldOut[user], r.Wine) {
				part = in.heldOutRatings
			}
			part[user] = append(part[user], wine.Rating{Wine: wine.WineID(r.Wine), Stars: r.Stars})
		}
	}

	return in, nil
}
