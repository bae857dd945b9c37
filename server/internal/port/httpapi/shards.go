package httpapi

import (
	"context"
	"errors"
	"net/http"

	"github.com/connectraft/connect/internal/shard"
	"github.com/connectraft/connect/internal/system/inflight"
	"github.com/connectraft/connect/internal/typed"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
)

// returnsArray reports whether a plain request without groupHeader returns one result per shard.
func (a *api) returnsArray(d *typed.Declaration) bool {
	return d.IsAllShards && a.backend.ShardCount() > 0
}

// executeOnAllShards responds with an array that holds the result of each shard. The first error becomes the whole response.
func (a *api) executeOnAllShards(w http.ResponseWriter, r *http.Request, spec *commands.Spec, query []byte) {
	ctx, cancel := context.WithTimeout(r.Context(), a.backend.Config.Limits.RequestTimeout)
	defer cancel()
	array, held := []byte{'['}, int64(0)
	for i, id := range shard.Groups(a.backend.ShardCount()) {
		g, err := a.backend.GroupFor(id, spec, query)
		if err != nil {
			a.refuse(w, http.StatusServiceUnavailable, err.Error())
			return
		}
		result, err := a.backend.Execute(ctx, g, query, spec)
		if errors.Is(err, node.ErrOverloaded) && held >= a.backend.Responses.Of(true).Limit() {
			a.refuse(w, http.StatusBadRequest, "TOOLARGE the responses of all shards exceed limits.inflight_bytes; not applied, "+
				"read each shard separately with the header "+groupHeader)
			return
		}
		if err != nil {
			a.answerClusterError(w, err, spec.Kind)
			return
		}
		// The results stay charged to the node's response budget until the array is written, which bounds its size.
		defer a.backend.HoldResponse(spec.Kind, len(result.Answer))()
		if held += int64(len(result.Answer)); held > inflight.SmallBytes {
			ctx = inflight.WithoutWaiting(ctx)
		}
		answer := commands.JSONOf(spec.Declaration, result.Answer)
		if answer.IsFailure || answer.IsBroken {
			answerService(w, answer)
			return
		}
		if i > 0 {
			array = append(array, ',')
		}
		array = append(array, answer.Text...)
	}
	answerJSON(w, http.StatusOK, append(array, ']'))
}
