package pawl_test

import (
	"bufio"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// readmeFile writes the nth block of Go in README.md to a file.
func readmeFile(t *testing.T, n int, name string) (path, text string) {
	t.Parallel()
	text = regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(string(must(os.ReadFile("README.md"))), -1)[n][1]
	path = filepath.Join(t.TempDir(), name)
	must(0, os.WriteFile(path, []byte(text), 0o600))
	return path, text
}

func run(t *testing.T, command ...string) string {
	t.Helper()
	output, err := exec.Command(command[0], command[1:]...).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %v\n%s", command, err, output)
	}
	return string(output)
}

func TestReadmeJob(t *testing.T) {
	path, text := readmeFile(t, 0, "job.go")
	if n := strings.Count(text[strings.Index(text, "func main"):], "\n"); n > 15 {
		t.Errorf("the job has %d lines", n)
	}
	equal(t, run(t, "go", "run", path), "error: <nil>\n")
	equal(t, must(client.Get(t.Context(), "reports/today")).Value, "part 3")
}

func TestReadmeWorker(t *testing.T) {
	path, _ := readmeFile(t, 1, "worker.go")
	run(t, "go", "build", "-o", path+".exe", path)
	worker := exec.CommandContext(t.Context(), path+".exe")
	lines := bufio.NewScanner(must(worker.StdoutPipe()))
	must(0, worker.Start())
	lines.Scan()
	equal(t, strings.HasPrefix(lines.Text(), "hello in round "), true)
	must(client.Put(t.Context(), "config/greeting", "hi"))
	for !strings.HasPrefix(lines.Text(), "hi in round ") {
		equal(t, lines.Scan(), true)
	}
	must(0, worker.Process.Signal(os.Interrupt))
	equal(t, worker.Wait(), nil)
	equal(t, must(client.Leader(t.Context(), "workers")), nil)
}

func TestReadmeTest(t *testing.T) {
	path, _ := readmeFile(t, 2, "app_test.go")
	run(t, "go", "test", "-count=1", "-vet=off", path)
}

func TestReadmeTestOfALostLock(t *testing.T) {
	path, _ := readmeFile(t, 3, "app_test.go")
	run(t, "go", "test", "-count=1", "-vet=off", path)
}

func TestReadmeNamesTheGoVersionOfGoMod(t *testing.T) {
	t.Parallel()
	readme := strings.ReplaceAll(string(must(os.ReadFile("README.md"))), "\n", " ")
	version := regexp.MustCompile(`\ngo (\d+\.\d+)`).FindSubmatch(must(os.ReadFile("go.mod")))[1]
	if text := "requires Go " + string(version); !strings.Contains(readme, text) {
		t.Errorf("README.md lacks %q", text)
	}
}
