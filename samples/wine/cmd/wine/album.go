package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/samples/wine"
)

// This file has the demonstration's steps with photographs: it uploads them, waits for their verdicts, and removes some. At the
// end checkAll verifies the stored pictures and the favourites that follow from them. photos.go generates the pictures.

// album holds all uploads of a run, with their outcomes.
type album []*upload

// upload sends each picture to its user's grain, and records the verdicts of the process classify.
func (a album) upload(ctx context.Context, c grains.Caller, s *step) error {
	err := forEach(ctx, a, func(ctx context.Context, u *upload) error {
		return u.wrapError(retry(ctx, func(ctx context.Context) error {
			m, err := wine.GetUser(c, wine.UserID(u.user)).Upload(ctx, u.jpeg)
			u.id = m.Photo
			return err
		}))
	})
	if err != nil {
		return err
	}

	return forEach(ctx, a, func(ctx context.Context, u *upload) error {
		defer s.add(1)

		return u.wrapError(pollUntilConverged(ctx, "its verdict", func(ctx context.Context) (string, error) {
			v, found, err := wine.Verdicts.At(c, wine.UserID(u.user)).Get(ctx, u.id)
			if !found {
				return "there is none", err
			}

			u.verdict = v
			return "", err
		}))
	})
}

// removeSome removes every tenth photograph, and the favourites that came from another tenth.
func (a album) removeSome(ctx context.Context, c grains.Caller) error {
	for i, u := range a {
		u.removed = i%10 == 0
		u.dismissed = i%10 == 5 && u.verdict.Known
	}

	return forEach(ctx, a, func(ctx context.Context, u *upload) error {
		user := wine.GetUser(c, wine.UserID(u.user))
		return u.wrapError(retry(ctx, func(ctx context.Context) error {
			switch {
			case u.dismissed:
				return user.RemoveFavorite(ctx, u.verdict.Wine)
			case u.removed:
				// An earlier attempt may have removed it.
				if err := user.RemovePhoto(ctx, u.id); !errors.Is(err, wine.ErrNoPhoto) {
					return err
				}
			}

			return nil
		}))
	})
}

// favorites returns each user's expected favourites, assuming that the ratings are loaded after removeSome.
func (a album) favorites(rated map[string][]string) map[string][]string {
	all := maps.Clone(rated)
	for _, u := range a {
		id := string(u.verdict.Wine)
		dismissed := slices.ContainsFunc(a, func(other *upload) bool {
			return other.dismissed && other.user == u.user && other.verdict.Wine == u.verdict.Wine
		})
		if u.verdict.Known && !u.removed && !dismissed && !slices.Contains(all[u.user], id) {
			all[u.user] = append(slices.Clone(all[u.user]), id)
			slices.Sort(all[u.user])
		}
	}

	return all
}

// checkPictures fetches every photograph.
func (a album) checkPictures(ctx context.Context, c grains.Caller) error {
	return forEach(ctx, a, func(ctx context.Context, u *upload) error {
		return u.wrapError(retry(ctx, func(ctx context.Context) error {
			jpeg, err := wine.GetUser(c, wine.UserID(u.user)).Photo(ctx, u.id)
			switch {
			case u.removed && errors.Is(err, wine.ErrNoPhoto):
				return nil
			case err != nil:
				return err
			case u.removed:
				return errors.New("it was removed, but can be fetched")
			case !bytes.Equal(jpeg, u.jpeg):
				return errors.New("it differs from the upload")
			}

			return nil
		}))
	})
}

// checkFavorites compares the favourites of each user who has uploaded a photograph.
func (a album) checkFavorites(ctx context.Context, c grains.Caller, want map[string][]string) error {
	return forEach(ctx, a, func(ctx context.Context, u *upload) error {
		return retry(ctx, func(ctx context.Context) error {
			liked, err := wine.Favorites.At(c, wine.UserID(u.user)).All(ctx)
			if err != nil {
				return fmt.Errorf("favourites of %s: %w", u.user, err)
			}

			actual := slices.Sorted(liked)
			expected := slices.Sorted(slices.Values(want[u.user]))
			if !slices.EqualFunc(actual, expected, func(a wine.WineID, b string) bool { return string(a) == b }) {
				return fmt.Errorf("user %s likes %v, it should be %v", u.user, actual, expected)
			}

			return nil
		})
	})
}
