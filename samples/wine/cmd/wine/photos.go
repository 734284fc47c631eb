package main

import (
	"fmt"
	"math/rand/v2"

	"github.com/martinelli-go/martinelli/samples/wine"
	"github.com/martinelli-go/martinelli/samples/wine/internal/label"
)

// photoResult counts the verdicts of the uploads.
type photoResult struct {
	Named   int `json:"named"`   // known labels that were identified correctly
	Known   int `json:"known"`   // known labels that were uploaded
	Unknown int `json:"unknown"` // other pictures that were reported as unknown
	Others  int `json:"others"`  // other pictures that were uploaded
}

// upload is a picture, the wine that it shows, and what became of it.
type upload struct {
	user string
	jpeg []byte
	wine wine.WineID // "" for unknown

	id        wine.PhotoID
	verdict   wine.Verdict
	removed   bool // the user has removed the photograph
	dismissed bool // the user has removed the favourite that came from it
}

// wrapError adds the photograph and its user to an error. It returns nil if err is nil.
func (u *upload) wrapError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("photograph %.8s of user %s: %w", wine.PhotoIDOf(u.jpeg), u.user, err)
}

// uploads generates the pictures: every photograph, distorted as if taken with a phone, and three pictures that show no label.
func (in *input) uploads(seed uint64) (album, error) {
	var all album
	owner := func() string { return in.users[len(all)*7919%len(in.users)] }
	source := func() *rand.Rand { return rand.New(rand.NewPCG(seed, uint64(len(all)))) }
	known, unseen := splitPhotographs(in.catalogue, seed)
	for _, part := range []struct {
		wines   []string
		isKnown bool
	}{{known, true}, {unseen, false}} {
		for _, id := range part.wines {
			photo, err := in.catalogue.Photo(id)
			if err != nil {
				return nil, err
			}

			jpeg, err := label.Disturb(photo, source())
			if err != nil {
				return nil, fmt.Errorf("the photograph of %s: %w", id, err)
			}

			u := &upload{user: owner(), jpeg: jpeg}
			if part.isKnown {
				u.wine = wine.WineID(id)
			}

			all = append(all, u)
		}
	}

	for _, draw := range []func(*rand.Rand) []byte{label.Noise, label.Gradient, label.Text} {
		all = append(all, &upload{user: owner(), jpeg: draw(source())})
	}

	return all, nil
}

// result compares the verdicts with what the pictures show.
func (a album) result() (r photoResult) {
	for _, u := range a {
		if u.wine != "" {
			r.Known++
		}

		switch {
		case u.wine == "" && !u.verdict.Known:
			r.Unknown++
		case u.verdict.Known && u.verdict.Wine == u.wine:
			r.Named++
		}
	}

	r.Others = len(a) - r.Known
	return r
}
