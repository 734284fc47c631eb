package shop

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/files"
	"github.com/martinelli-go/martinelli/integration/life/internal/probe"
)

// Scans has a file for each key, with its rounds as JSON. Each round replaces it.
var Scans = files.Of("scans", files.Limits{})

// Scanner uses the file of its key, which clients cannot.
type Scanner interface {
	grains.Keyed[string]
	//grain:idempotent
	Scan(ctx context.Context, round int64) error
	//grain:readonly
	Rounds(ctx context.Context) ([]int64, error)
}

type scanner struct{ grains.Implements[Scanner] }

func (s *scanner) Scan(ctx context.Context, round int64) error {
	rounds, err := s.Rounds(ctx)
	if err != nil {
		return err
	}

	content, _ := json.Marshal(probe.With(rounds, round)) // numbers
	_, err = Scans.At(s, s.Key()).Put(ctx, bytes.NewReader(content), files.Options{Owner: Customer})
	return err
}

func (s *scanner) Rounds(ctx context.Context) (rounds []int64, _ error) {
	r, err := Scans.At(s, s.Key()).Open(ctx)
	if errors.Is(err, files.ErrNotFound) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	defer r.Close()

	content, err := io.ReadAll(r)
	if err == nil {
		err = json.Unmarshal(content, &rounds)
	}

	return rounds, err
}

func scans() []probe.Feature {
	return []probe.Feature{{
		Name: "file", Want: probe.Each,
		Write: func(ctx context.Context, u probe.Use) error { return GetScanner(u, u.Key).Scan(ctx, u.Round()) },
		Read:  func(ctx context.Context, u probe.Use) ([]int64, error) { return GetScanner(u, u.Key).Rounds(ctx) },
	}}
}
