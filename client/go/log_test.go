package pawl

import (
	"log"
	"strings"
	"sync"
	"testing"
)

// A Log holds the lines that the default logger of slog has written.
type Log struct {
	mu   sync.Mutex
	text strings.Builder
}

// CaptureLog records the log until the end of a test, which must not be parallel.
func CaptureLog(t *testing.T) *Log {
	l, old := &Log{}, log.Writer()
	log.SetOutput(l)
	t.Cleanup(func() { log.SetOutput(old) })
	return l
}

func (l *Log) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(line)
}

// Count returns how often the log contains part.
func (l *Log) Count(part string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.text.String(), part)
}
