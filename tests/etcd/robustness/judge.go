package main

import (
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/anishathalye/porcupine"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
	"go.uber.org/zap"
)

const linearizationTimeout = 3 * time.Minute

// counts has the numbers of successful operations in a history.
type counts struct {
	reads, writes, compactions, events int
}

// minimum is what a history needs for its verdict to mean something.
var minimum = counts{reads: 200, writes: 1000, compactions: 5, events: 5000}

// minimumOldReads applies only if the generator reads at old revisions, which not all of them do.
const minimumOldReads = 50

func checkCounts(reports []report.ClientReport) error {
	var n counts
	oldReads, unknown, triesOldReads := 0, 0, false
	for _, r := range reports {
		n.events += r.WatchEventCount()
	}
	for _, op := range operations(reports) {
		request, response := requestOf(op), responseOf(op)
		isOldRead := request.Type == model.Range && request.Range.Revision != 0
		triesOldReads = triesOldReads || isOldRead
		switch {
		case response.Error != "" || response.ClientError != "":
			if isWrite(request) {
				unknown++
			}
		case isOldRead:
			oldReads++
		case request.IsRead():
			n.reads++
		case request.Type == model.Compact:
			n.compactions++
		case isWrite(request):
			n.writes++
		}
	}
	fmt.Printf("%d reads, %d reads at old revisions, %d writes, %d writes of unknown outcome, %d compactions, %d events\n",
		n.reads, oldReads, n.writes, unknown, n.compactions, n.events)
	if n.reads < minimum.reads || n.writes < minimum.writes ||
		n.compactions < minimum.compactions || n.events < minimum.events {
		return fmt.Errorf("too few operations: %+v, but the minimum is %+v", n, minimum)
	}
	if triesOldReads && oldReads < minimumOldReads {
		return fmt.Errorf("only %d reads at old revisions succeeded, but the minimum is %d", oldReads, minimumOldReads)
	}
	return nil
}

// checkResult requires success from every validator. etcd's own Error method also accepts a
// validator that did not run.
func checkResult(result validate.RobustnessResult) error {
	for _, validator := range []struct {
		name string
		validate.Result
	}{
		{"assumptions", result.Assumptions},
		{"linearizability", result.Linearization.Result},
		{"watches", result.Watch},
		{"reads at old revisions", result.Serializable},
	} {
		if validator.Status == validate.Unknown {
			return fmt.Errorf("%s: not validated", validator.name)
		}
		if validator.Status != validate.Success {
			return fmt.Errorf("%s: %s", validator.name, validator.Result)
		}
	}
	return nil
}

func judge(dir string, alwaysDraw bool) error {
	reports, err := report.LoadClientReports(dir)
	if err != nil {
		return err
	}
	detail, err := report.LoadTrafficDetail(dir)
	if err != nil {
		return err
	}
	countsErr := checkCounts(reports)
	persisted, persistedErr := findPersisted(reports)
	config := validate.Config{ExpectRevisionUnique: detail.ExpectUniqueRevision}
	logger := zap.NewExample(zap.IncreaseLevel(zap.ErrorLevel))
	result := validate.ValidateAndReturnVisualize(logger, config, reports, persisted, linearizationTimeout)
	err = errors.Join(checkResult(result), persistedErr, countsErr)

	// etcd's own Visualize method does not draw a history that is not linearizable.
	if l := result.Linearization; (err != nil || alwaysDraw) && l.Status != validate.Unknown {
		err = errors.Join(err, porcupine.VisualizePath(l.Model, l.Info, filepath.Join(dir, "history.html")))
	}
	return err
}
