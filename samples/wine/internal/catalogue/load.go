package catalogue

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"strings"

	"github.com/martinelli-go/martinelli/samples/wine/internal/table"
)

// A data directory contains two tables and a folder.
const (
	winesTable   = "wines"
	ratingsTable = "ratings"
	photosDir    = "photos"
)

// Load reads the catalogue in dir. The error is a [*DirError] if the directory or a file is missing, a [*table.Error] for an
// ambiguous table or for a row that is malformed or contradicts the others, or a [*table.GzipError] for damaged compression. Each
// error says what to do. Photographs are listed, not read. Loading 150,000 ratings takes about 0.4 s.
func Load(dir string) (*Catalogue, error) {
	info, err := os.Stat(dir)
	if err != nil {
		return nil, &DirError{Dir: dir, Err: withoutPath(err)}
	}
	if !info.IsDir() {
		return nil, &DirError{Dir: dir, Err: errors.New("not a directory")}
	}

	c := &Catalogue{photos: make(map[string]photo)}
	if err := c.loadWines(dir); err != nil {
		return nil, err
	}

	c.buildIndex()
	if err := c.loadRatings(dir); err != nil {
		return nil, err
	}
	if err := c.findPhotos(dir); err != nil {
		return nil, err
	}

	return c, nil
}

// withoutPath strips the path from a file error, because the wrapping error already names it.
func withoutPath(err error) error {
	if pe, ok := errors.AsType[*fs.PathError](err); ok {
		return pe.Err
	}
	return err
}

// open reads a table. A missing table is reported as a DirError.
func open(dir, name string, requiredColumns ...string) (*table.Table, error) {
	t, err := table.Open(dir, name, requiredColumns...)
	if _, ok := errors.AsType[*fs.PathError](err); ok {
		err = &DirError{Dir: dir, Missing: name + ".csv", Err: withoutPath(err)}
	}
	return t, err
}

func (c *Catalogue) loadWines(dir string) error {
	t, err := open(dir, winesTable, "WineID", "WineName", "Type", "Country", "WineryName")
	if err != nil {
		return err
	}

	seen := make(map[string]int)
	for row, err := range t.Rows() {
		if err != nil {
			return err
		}

		w := Wine{
			ID:         row.Key("WineID"),
			Name:       row.Text("WineName"),
			Type:       row.Text("Type"),
			Country:    row.Text("Country"),
			Region:     row.Text("RegionName"),
			Winery:     row.Text("WineryName"),
			Grapes:     parseList(row.Text("Grapes")),
			Body:       row.Text("Body"),
			Acidity:    row.Text("Acidity"),
			Elaborated: row.Text("Elaborate"),
		}
		if w.ID == "" || strings.ContainsAny(w.ID, "/\\\x00") {
			return row.Fault("WineID", table.ErrValue, "give each wine an id without slashes, "+orRemove)
		}
		if w.Name == "" {
			return row.Fault("WineName", table.ErrValue, "give each wine a name")
		}

		if row.Text("ABV") != "" {
			w.ABV, err = row.Number("ABV")
			if err != nil {
				return err
			}
			if w.ABV < 0 || w.ABV > 100 {
				return row.Fault("ABV", table.ErrValue, "write the alcohol in % of the volume")
			}
		}

		if first, ok := seen[w.ID]; ok {
			return row.Fault("WineID", fmt.Errorf("%w, first in line %d", ErrTwice, first), "remove one of the two")
		}

		seen[w.ID] = row.Line
		c.Wines = append(c.Wines, w)
	}

	return nil
}

const orRemove = "or remove the row if it has units or notes"

// parseList parses a list in the data set's notation, such as "['a', 'b']".
func parseList(s string) []string {
	s = strings.TrimSuffix(strings.TrimPrefix(s, "["), "]")
	if s == "" {
		return nil
	}

	var out []string
	for item := range strings.SplitSeq(s, ",") {
		item = strings.Trim(item, ` '"`)
		if item != "" {
			out = append(out, item)
		}
	}

	return out
}

func (c *Catalogue) loadRatings(dir string) error {
	t, err := open(dir, ratingsTable, "UserID", "WineID", "Rating", "Date")
	if err != nil {
		return err
	}

	type ratingKey struct{ user, wine string }
	seen := make(map[ratingKey]int)
	users := make(map[string]string) // interns user ids, so that there is one string per user instead of one per rating
	for row, err := range t.Rows() {
		if err != nil {
			return err
		}

		r, err := c.parseRating(row, users)
		if err != nil {
			return err
		}

		key := ratingKey{r.User, r.Wine}
		if first, ok := seen[key]; ok {
			return row.Fault("WineID", fmt.Errorf("rated by user %s in line %d already: %w", r.User, first, ErrTwice), "remove one of the two")
		}

		seen[key] = row.Line
		c.Ratings = append(c.Ratings, r)
	}

	return nil
}

func (c *Catalogue) parseRating(row table.Row, users map[string]string) (Rating, error) {
	id := row.Key("WineID")
	if id == "" {
		return Rating{}, row.Fault("WineID", table.ErrValue, "say which wine was rated, "+orRemove)
	}

	i, ok := c.byID[id]
	if !ok {
		return Rating{}, row.Fault("WineID", ErrUnknownWine, "add the wine, or remove the rating")
	}

	user := row.Key("UserID")
	if user == "" {
		return Rating{}, row.Fault("UserID", table.ErrValue, "say who rated the wine, "+orRemove)
	}

	if known, ok := users[user]; ok {
		user = known
	} else {
		user = strings.Clone(user)
		users[user] = user
	}

	stars, err := row.Number("Rating")
	if err != nil {
		return Rating{}, err
	}
	if !(stars >= 1 && stars <= 5) || math.Trunc(2*stars) != 2*stars {
		return Rating{}, row.Fault("Rating", ErrRange, "write 1 to 5 stars")
	}

	date, err := row.Time("Date")
	if err != nil {
		return Rating{}, err
	}

	return Rating{User: user, Wine: c.Wines[i].ID, Stars: stars, Date: date}, nil
}

// findPhotos lists photos/*.jpg. An empty folder is valid, but a photograph of a wine that is not in the catalogue is an error.
func (c *Catalogue) findPhotos(dir string) error {
	path := filepath.Join(dir, photosDir)
	entries, err := os.ReadDir(path)
	if err != nil {
		return &DirError{Dir: dir, Missing: photosDir, Err: withoutPath(err)}
	}

	for _, e := range entries {
		wine, ok := strings.CutSuffix(e.Name(), ".jpg")
		if !ok || e.IsDir() {
			continue
		}

		i, ok := c.byID[wine]
		if !ok {
			return &DirError{Dir: dir, Missing: filepath.Join(photosDir, e.Name()), Err: ErrUnknownWine}
		}

		c.photos[c.Wines[i].ID] = photo{path: filepath.Join(path, e.Name())}
	}

	return nil
}
