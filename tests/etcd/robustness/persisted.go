package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/anishathalye/porcupine"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
)

// etcd's validators need the list of the requests that took effect, which etcd's own tests read
// from its write-ahead log. This file derives that list from the history instead.
//
// An acknowledged write names its revision, so the watches are judged against what the writers
// were told. Any other revision must belong to a revocation, or to a write whose outcome is
// unknown, and etcd's model must give that request exactly the events that a watch delivered.

func requestOf(op *porcupine.Operation) model.EtcdRequest {
	return op.Input.(model.EtcdRequest)
}

func responseOf(op *porcupine.Operation) model.MaybeEtcdResponse {
	return op.Output.(model.MaybeEtcdResponse)
}

func isWrite(request model.EtcdRequest) bool {
	return request.Type == model.LeaseRevoke || request.Type == model.Txn && !request.IsRead()
}

// operations returns the operations of all clients, in the order of their calls.
func operations(reports []report.ClientReport) []*porcupine.Operation {
	var all []*porcupine.Operation
	for _, r := range reports {
		for i := range r.KeyValue {
			all = append(all, &r.KeyValue[i])
		}
	}
	slices.SortFunc(all, func(a, b *porcupine.Operation) int { return cmp.Compare(a.Call, b.Call) })
	return all
}

// changes maps each key that a revision puts or deletes to its event.
type changes map[string]model.Event

// A delivery is the first time that a watch delivered a revision.
type delivery struct {
	time    int64
	changes changes
}

func firstDeliveries(reports []report.ClientReport) map[int64]delivery {
	first := map[int64]delivery{}
	for _, r := range reports {
		for _, watch := range r.Watch {
			for _, response := range watch.Responses {
				time := response.Time.Nanoseconds()
				for _, event := range response.Events {
					if d, ok := first[event.Revision]; !ok || time < d.time {
						first[event.Revision] = delivery{time, changes{}}
					}
					first[event.Revision].changes[event.Key] = event.Event
				}
			}
		}
	}
	return first
}

// changesOf returns what a request would change in this state of the model.
func changesOf(state model.EtcdState, request model.EtcdRequest) changes {
	next, _ := state.Step(request)
	result := changes{}
	for i, key := range state.Keys {
		switch value := next.KeyValues[i]; {
		case value == nil && state.KeyValues[i] != nil:
			result[key] = model.Event{Type: model.DeleteOperation, Key: key}
		case value != nil && value.ModRevision > state.Revision:
			result[key] = model.Event{Type: model.PutOperation, Key: key, Value: value.Value}
		}
	}
	return result
}

// A resolver finds the write of each revision.
type resolver struct {
	deliveries   map[int64]delivery
	acknowledged map[int64][]*porcupine.Operation // by the revision of the response
	unknown      []*porcupine.Operation           // writes that failed or timed out
	ambiguous    map[*porcupine.Operation]bool    // unknown writes that may have taken effect
}

// next returns the request that leads from this state to the next revision.
func (r *resolver) next(state model.EtcdState) (model.EtcdRequest, error) {
	revision := state.Revision + 1
	delivery := r.deliveries[revision]

	// A write that changes nothing returns the revision of an earlier one. The response to a
	// transaction shows whether it has changed anything, but that to a revocation does not.
	var revocation *porcupine.Operation
	for _, op := range r.acknowledged[revision] {
		next, response := state.Step(requestOf(op))
		if next.Revision != revision || !model.Match(response, responseOf(op)) {
			continue
		}
		if requestOf(op).Type != model.LeaseRevoke {
			return requestOf(op), nil
		}
		if maps.Equal(changesOf(state, requestOf(op)), delivery.changes) {
			revocation = op
		}
	}

	var candidates []*porcupine.Operation
	for _, op := range r.unknown {
		if op.Call < delivery.time && maps.Equal(changesOf(state, requestOf(op)), delivery.changes) {
			candidates = append(candidates, op)
		}
	}
	if revocation == nil && len(candidates) == 1 {
		op := candidates[0]
		op.Output = model.MaybeEtcdResponse{Persisted: true, PersistedRevision: revision}
		op.Return = delivery.time
		r.unknown = slices.DeleteFunc(r.unknown, func(other *porcupine.Operation) bool { return other == op })
		return requestOf(op), nil
	}

	// Several requests may delete the same key. Porcupine decides among them. They are
	// equivalent for the other validators, except that a revocation also ends its lease.
	chosen := revocation
	for _, op := range candidates {
		r.ambiguous[op] = true
		if chosen == nil || revocation == nil && requestOf(op).Type == model.Txn {
			chosen = op
		}
	}
	if chosen == nil {
		return model.EtcdRequest{}, fmt.Errorf("no request explains revision %d, whose events are %v", revision, delivery.changes)
	}
	return requestOf(chosen), nil
}

// removeUnknown removes the writes whose outcome is still unknown, unless they are ambiguous.
func (r *resolver) removeUnknown(reports []report.ClientReport) {
	for i := range reports {
		var kept []porcupine.Operation
		for j := range reports[i].KeyValue {
			op := &reports[i].KeyValue[j]
			if request := requestOf(op); responseOf(op).Error == "" || request.IsRead() || r.ambiguous[op] {
				kept = append(kept, *op)
			}
		}
		reports[i].KeyValue = kept
	}
}

// findPersisted returns the requests that took effect, in their order.
//
// It also resolves the writes of unknown outcome in the reports, because each of them would
// double Porcupine's search. One that took effect gets its revision, and one that changed no key
// is removed. Neither can make an invalid history valid: Porcupine was free to assume the same.
func findPersisted(reports []report.ClientReport) ([]model.EtcdRequest, error) {
	r := resolver{
		deliveries:   firstDeliveries(reports),
		acknowledged: map[int64][]*porcupine.Operation{},
		ambiguous:    map[*porcupine.Operation]bool{},
	}
	var persisted []model.EtcdRequest
	var all []porcupine.Operation
	for _, op := range operations(reports) {
		all = append(all, *op)
		switch request, response := requestOf(op), responseOf(op); {
		case request.Type == model.LeaseGrant && response.Error == "":
			persisted = append(persisted, request) // it has no revision, and may come first
		case isWrite(request) && response.Error == "":
			r.acknowledged[response.Revision] = append(r.acknowledged[response.Revision], op)
		case isWrite(request):
			r.unknown = append(r.unknown, op)
		}
	}
	state := model.DeterministicModel(model.ModelKeys(all)).Init().(model.EtcdState)
	for _, grant := range persisted {
		state, _ = state.Step(grant)
	}

	last := report.OperationsMaxRevision(reports)
	for revision := range r.deliveries {
		last = max(last, revision)
	}
	defer r.removeUnknown(reports)
	for state.Revision < last {
		request, err := r.next(state)
		if err != nil {
			return nil, fmt.Errorf("%w; the verdict on linearizability is unreliable from that revision on", err)
		}
		persisted = append(persisted, request)
		state, _ = state.Step(request)
	}
	return persisted, nil
}
