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

// What a data directory has: two tables and a folder.
const (
	winesTable   = "wines"
	ratingsTable = "ratings"
	photosDir    = "photos"
)

// Load reads the catalogue in dir. The error is a [*DirError] when the directory
// or a file is not there, a [*table.Error] for a table that cannot be read in
// just one way, or a row that is garbled or contradicts the rest, a
// [*table.GzipError] for damaged compression; each says what to do. Photographs
// are listed, not read. 150,000 ratings take about 0.4 s.
func Load(dir string) (*Catalogue, error) {
	info, err := os.Stat(dir)
	if err != nil {
		return nil, &DirError{Dir: dir, Err: plain(err)}
	}
	if !info.IsDir() {
		return nil, &DirError{Dir: dir, Err: errors.New("not a directory")}
	}

	c := &Catalogue{photos: make(map[string]photo)}
	if err := c.loadWines(dir); err != nil {
		return nil, err
	}

	c.finish()
	if err := c.loadRatings(dir); err != nil {
		return nil, err
	}
	if err := c.findPhotos(dir); err != nil {
		return nil, err
	}

	return c, nil
}

// plain strips the path from a file error: the message around it names it.
func plain(err error) error {
	if pe, ok := errors.AsType[*fs.PathError](err); ok {
		return pe.Err
	}
	return err
}

// open reads a table; that it is not there is a fault of the directory.
func open(dir, name string, need ...string) (*table.Table, error) {
	t, err := table.Open(dir, name, need...)
	if _, ok := errors.AsType[*fs.PathError](err); ok {
		err = &DirError{Dir: dir, Missing: name + ".csv", Err: plain(err)}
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
			Grapes:     list(row.Text("Grapes")),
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

// list reads "['a', 'b']", as the data set writes lists.
func list(s string) []string {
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

	type opinion struct{ user, wine string }
	seen := make(map[opinion]int)
	users := make(map[string]string) // one string a user, not one a rating
	for row, err := range t.Rows() {
		if err != nil {
			return err
		}

		r, err := c.rating(row, users)
		if err != nil {
			return err
		}

		key := opinion{r.User, r.Wine}
		if first, ok := seen[key]; ok {
			return row.Fault("WineID", fmt.Errorf("rated by user %s in line %d already: %w", r.User, first, ErrTwice), "remove one of the two")
		}

		seen[key] = row.Line
		c.Ratings = append(c.Ratings, r)
	}

	return nil
}

func (c *Catalogue) rating(row table.Row, users map[string]string) (Rating, error) {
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

// findPhotos lists photos/*.jpg. A directory without photographs is in order;
// one of a wine that is not in the catalogue is not.
func (c *Catalogue) findPhotos(dir string) error {
	path := filepath.Join(dir, photosDir)
	entries, err := os.ReadDir(path)
	if err != nil {
		return &DirError{Dir: dir, Missing: photosDir, Err: plain(err)}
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
