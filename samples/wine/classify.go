package wine

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// This file has the process classify. A silo runs it for a customer whenever a variable that it has read changes. It gives
// each new photograph a verdict, and then assigns the customer's favourites: the wines that were recognised or liked
// earlier, without the dismissed ones, plus the rated ones. favorites.go explains those sets.

// Verdict is the result of classifying a photograph.
type Verdict struct {
	Wine     WineID // the most similar wine, if there is one
	Permille int64  // the similarity, from 0 to 1000
	Known    bool   // whether the similarity is high enough to identify the wine
}

// Verdicts has a verdict for each photograph of a customer, recognised or not. The process classify writes it.
var Verdicts = variable.By[UserID](variable.Map[PhotoID, Verdict]("verdicts"))

// Labels is the image processing of a silo; see [Shop]. It is an interface so that devices do not link it.
type Labels interface {
	// Reduce returns the thumbnail of a photograph. Errors: *NotJPEG, ErrPhotoSize.
	Reduce(jpeg []byte) (thumbnail string, err error)
	// Recognize identifies the wine in a thumbnail.
	Recognize(thumbnail string) (Verdict, error)
}

// classify turns the photographs of each customer into favourites.
func classify(labels Labels) dataflow.Rule {
	return dataflow.ForEach("classify", Photos, func(ctx context.Context, t *dataflow.Turn, u UserID) error {
		liked, err := recognizeAll(ctx, t, u, labels)
		if err != nil {
			return err
		}

		old, err := earlier.At(t, u).All(ctx)
		if err != nil {
			return err
		}

		for wine := range old {
			liked[wine] = true
		}

		unwanted, err := dismissed.At(t, u).All(ctx)
		if err != nil {
			return err
		}

		for wine := range unwanted {
			delete(liked, wine)
		}

		// Assign removes any wine that it added earlier and that is missing from its argument, even if another writer has added
		// the wine too. So the rated wines must be included.
		wanted, err := rated.At(t, u).All(ctx)
		if err != nil {
			return err
		}

		for wine := range wanted {
			liked[wine] = true
		}

		return Favorites.At(t, u).Assign(ctx, maps.Keys(liked))
	})
}

// recognizeAll brings a customer's verdicts up to date with the photographs, and returns the wines that they show.
func recognizeAll(ctx context.Context, t *dataflow.Turn, u UserID, labels Labels) (map[WineID]bool, error) {
	photos, err := Photos.At(t, u).All(ctx)
	if err != nil {
		return nil, err
	}

	verdicts, err := Verdicts.At(t, u).All(ctx)
	if err != nil {
		return nil, err
	}

	recognized := map[WineID]bool{}
	unused := maps.Collect(verdicts)
	for id := range photos {
		v, hasVerdict := unused[id]
		delete(unused, id)
		if !hasVerdict {
			v, err = recognize(ctx, t, u, id, labels)
			if err != nil {
				return nil, fmt.Errorf("photograph %s of %s: %w", id, u, err)
			}
		}

		if v.Known {
			recognized[v.Wine] = true
		}
	}

	return recognized, Verdicts.At(t, u).Remove(ctx, slices.Collect(maps.Keys(unused))...)
}

// recognize writes and returns the verdict of one photograph. If the thumbnail has not reached this silo, it writes
// nothing: the process runs again when the thumbnail arrives.
func recognize(ctx context.Context, t *dataflow.Turn, u UserID, id PhotoID, labels Labels) (Verdict, error) {
	thumbnail, _, err := Thumbnails.At(t, id).Value(ctx)
	if err != nil || thumbnail == "" {
		return Verdict{}, err
	}
	if labels == nil {
		return Verdict{}, ErrNoLabels
	}

	v, err := labels.Recognize(thumbnail)
	if err != nil {
		return Verdict{}, err
	}

	return v, Verdicts.At(t, u).Set(ctx, id, v)
}
