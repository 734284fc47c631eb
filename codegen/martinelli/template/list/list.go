// Package list is a list that all users share.
package list

import (
	"context"
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/files"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// Item is one line of the list.
type Item struct {
	Text     string
	Author   string
	HasPhoto bool
}

// The keys of all three are the ids of items. Users can change variables offline, and the changes merge.
var (
	Items  = variable.Map[string, Item]("items")
	Done   = variable.Set[string]("done")
	Photos = files.Of("photos", files.Limits{Size: 10 << 20, Quota: 1 << 30})
)

// Janitor is a grain: it lives on the server, and runs one call at a time.
type Janitor interface {
	grains.Keyed[string]
	// Sweep removes the items that are done, with their photos.
	Sweep(ctx context.Context) (report string, err error)
}

type janitor struct {
	grains.Implements[Janitor]
	swept grains.State[int]
}

func (j *janitor) Sweep(ctx context.Context) (string, error) {
	done, err := Done.On(j).All(ctx)
	if err != nil {
		return "", err
	}
	for id := range done {
		if err := errors.Join(Photos.At(j, id).Delete(ctx), Items.On(j).Remove(ctx, id)); err != nil {
			return "", err // The item is still done, so the next call goes on with it.
		}
		if err := Done.On(j).Remove(ctx, id); err != nil {
			return "", err
		}
		j.swept.Value++
	}
	return fmt.Sprintf("Swept so far: %d", j.swept.Value), j.swept.Save(ctx)
}
