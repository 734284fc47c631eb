// Package list is a list that all users share.
package list

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/files"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// Item is one line of the list.
type Item struct {
	Text     string
	Author   string // a principal, never a name
	Done     bool
	HasPhoto bool
}

// Items has each item by its id. Users can change it offline, and edits of different fields of an item merge.
var Items = variable.Map[string, Item]("items", variable.MergeFields)
var Photos = files.Of("photos", files.Limits{Size: 10 << 20, Quota: 1 << 30}) // by the ids of items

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
	items, err := Items.On(j).All(ctx)
	if err != nil {
		return "", err
	}
	for id, item := range items {
		if item.Done {
			if err := Photos.At(j, id).Delete(ctx); err != nil {
				return "", err // The item is still there, so the next call goes on with it.
			}
			if err := Items.On(j).Remove(ctx, id); err != nil {
				return "", err
			}
			j.swept.Value++
		}
	}
	return fmt.Sprintf("Swept so far: %d", j.swept.Value), j.swept.Save(ctx)
}
