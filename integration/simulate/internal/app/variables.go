package app

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/files"
	"github.com/martinelli-go/martinelli/grains/query"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// The variables that are written outside of transactions.
var (
	Tags           = variable.By[string](variable.Set[int64]("tags-on-three"))
	TagsOnOne      = variable.By[string](variable.Set[int64]("tags-on-one", variable.Replicas(1)))
	TagsOnTwo      = variable.By[string](variable.Set[int64]("tags-on-two", variable.Replicas(2)))
	TagsEverywhere = variable.By[string](variable.Set[int64]("tags-everywhere", variable.Everywhere))
	Notes          = variable.By[string](variable.Set[int64]("notes")) // no view or process follows these
	Rows           = variable.By[string](variable.Map[int64, int64]("rows"))
	Cards          = variable.By[string](variable.Map[int64, Card]("cards", variable.MergeFields))
	Texts          = variable.By[string](variable.Text("texts"))
	Hits           = variable.By[string](variable.Counter("hits"))
	Stock          = variable.BoundedCounter("stock")
	Votes          = variable.By[int64](variable.GCounter("votes"))
	Secrets        = variable.By[string](variable.Set[string]("secrets"))
)

// The variables that linked regions share. Replies maps a comment to one that its writer had read.
var (
	Comments     = variable.By[string](variable.Set[int64]("comments", variable.Global))
	Replies      = variable.Map[int64, int64]("replies", variable.Global)
	CommentCount = variable.Counter("comment-count", variable.Global)
	GlobalCards  = variable.By[string](variable.Map[int64, Card]("global-cards", variable.Global, variable.MergeFields))
)

// More global variables. A form is spread over FormFields, FormRows and GlobalCards. The key of a diary is a principal.
var (
	FormFields = variable.By[string](variable.Register[int64]("form-fields", variable.Global))
	FormRows   = variable.By[string](variable.Map[int64, int64]("form-rows", variable.Global))
	Diaries    = variable.By[string](variable.Set[string]("diaries", variable.Global))
	Pins       = variable.By[string](variable.Set[int64]("pins", variable.Global, variable.Replicas(1)))
	Members    = variable.Set[string]("members", variable.Global)
	Minutes    = variable.By[string](variable.Set[int64]("minutes", variable.Global)) // only Members may read them
)

// Card is a record that merges by field. Made is the id of its Set, which no update changes.
type Card struct{ Made, Title, Due, Owner int64 }

// CardRow is a card with the key of its map, and its own.
type CardRow = flow.Entry[string, flow.Entry[int64, Card]]

// Size is the number of elements that a key has.
type Size = flow.Entry[string, int64]

// The views, and the variables that processes write.
var (
	TagCounts  = flow.CountBy("tag-counts", flow.Each(Tags), func(e flow.Entry[string, int64]) string { return e.Key })
	SaleCounts = flow.CountBy("sale-counts", flow.Each(Sales), func(e flow.Entry[string, int64]) string { return e.Key })
	CardRows   = flow.Map("card-rows", flow.Each(Cards), func(row CardRow) CardRow { return row })
	BookSizes  = flow.Map("book-sizes", AccountBookIndex, func(r AccountBookRow) Size { return Size{Key: r.Key, Value: r.Size} })

	BoundCounts = variable.Set[Size]("bound-counts")
	TagSizes    = variable.By[string](variable.Register[int64]("tag-sizes"))

	// TagSizeValues gets the same writes as TagSizes. Its Set also reads it, which must not make the process run again.
	TagSizeValues = variable.By[string](variable.MVRegister[int64]("tag-size-values"))
)

// RowValue is the field by which queries sort Rows.
var RowValue = query.FieldOf(func(r *flow.Entry[int64, int64]) *int64 { return &r.Value })

// Quorum is the number of Votes at which the invariant acts.
const Quorum = 2

var (
	bindCounts = dataflow.Bind("bind-counts", TagCounts, BoundCounts)

	measureTags = dataflow.ForEach("measure-tags", Tags, func(ctx context.Context, t *dataflow.Turn, key string) error {
		n, err := Tags.At(t, key).Len(ctx)
		if err != nil {
			return err
		}

		err = TagSizeValues.At(t, key).Set(ctx, int64(n))
		if err != nil {
			return err
		}

		return TagSizes.At(t, key).Set(ctx, int64(n))
	})

	reportTags = dataflow.TriggerEach("report-tags", Tags, func(ctx context.Context, c grains.Caller, key string) error {
		all, err := Tags.At(c, key).All(ctx)
		if err != nil {
			return err
		}

		for id := range all {
			Triggered.record(id, "")
		}

		return nil
	})

	reportQuorum = dataflow.Invariant("report-quorum", Votes, variable.AtLeast(Quorum), func(ctx context.Context, _ grains.Caller, ballot int64) error {
		Crossed.record(ballot, fmt.Sprint(dataflow.CrossingOf(ctx).ID))
		return nil
	})
)

// Uploads is a store of files.
var Uploads = files.Of("uploads", files.Limits{})
