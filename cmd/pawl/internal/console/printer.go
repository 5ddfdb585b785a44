package console

import (
	"io"
	"log/slog"
	"time"

	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
)

// A Printer is the output of one invocation of the CLI. Results go to Out, and messages to Err.
//
// The flags --color, --log-format, --quiet and --verbose write its exported fields, before the command runs.
type Printer struct {
	Out, Err io.Writer
	Style
	Quiet, Verbose bool

	queue *Queue // nil unless BeginJob was called
}

// Say prints a message. Lines after the first are indented.
func (p *Printer) Say(format string, args ...any) { p.print(plain.Sprintf("pawl: "+format, args...)) }

// Note is like Say, but prints nothing with --quiet.
func (p *Printer) Note(format string, args ...any) {
	if !p.Quiet {
		p.Say(format, args...)
	}
}

// More prints an indented continuation line of the previous message.
func (p *Printer) More(format string, args ...any) { p.print(plain.Sprintf("      "+format, args...)) }

func (p *Printer) print(text string) {
	p.queue.Print(func() { p.Write(p.Err, text) })
}

// BeginJob makes each later message wait at most for patience, because a reader of Err that is stuck
// must not keep pawl from stopping a job.
func (p *Printer) BeginJob(patience time.Duration) { p.queue = NewQueue(patience) }

// Flush waits until the messages of a job have been printed. It waits with await, which reports whether it
// was interrupted.
func (p *Printer) Flush(await func(printed <-chan struct{}) (interrupted bool)) {
	if p.queue != nil && await(p.queue.Flushed()) {
		p.queue.Print(func() {}) // one more short wait, for a reader that is only slow
	}
}

// Logger returns a logger that writes to Err, for a server.
func (p *Printer) Logger() *slog.Logger {
	options := &slog.HandlerOptions{Level: slog.LevelInfo}
	switch {
	case p.Quiet:
		options.Level = slog.LevelError
	case p.Verbose:
		options.Level = slog.LevelDebug
	}
	if p.LogFormat == "json" {
		return slog.New(slog.NewJSONHandler(p.Err, options))
	}
	return slog.New(slog.NewTextHandler(p.Err, options))
}
