package backupcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"net/http"
	"slices"
	"time"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/cmd/connect/internal/remote"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/operate/overview"
)

// backupSilence is how long a member may send nothing before the client gives up on it. A member that is preparing a
// backup sends a keep-alive every 5 s.
const backupSilence = 15 * time.Second

// backupClient takes backups from the members of a cluster.
type backupClient struct {
	*remote.Cluster
	rate int64 // bytes a second, 0 = no limit
	// begins, unless it is nil, is called when the data of a group begins to come.
	begins func(*backup.Group)
	// accepts, unless it is nil, refuses a whole backup before it gets its name.
	accepts func(*backup.Header) error
	// source is the member that sent the last backup. It is asked first, without a survey.
	source admin.Member
	// lagged says when backup --follow has last left a member because it lagged. Such members are asked last.
	lagged map[uint64]time.Time
}

// take gets a backup from the first member that can deliver it completely. Each attempt writes to a new writer from
// begin.
func (t *backupClient) take(ctx context.Context, wanted *admin.Backup,
	begin func() (io.Writer, error)) (*backup.Summary, error) {
	var errs []error
	if t.source.ID != 0 {
		s, err := t.takeOnce(ctx, t.source, wanted, begin)
		if err == nil || ctx.Err() != nil || errors.Is(err, errNotWritten) {
			return s, err
		}
		errs = append(errs, err)
		t.source = admin.Member{}
	}
	answers := t.Survey(ctx, remote.FirstGroup)
	sources := sourcesOf(answers)
	if len(sources) == 0 {
		return nil, t.noSource(ctx, answers)
	}
	if others := passedOver(answers, sources); len(others) > 0 {
		t.Say("warning: this backup does not include writes to members %s, which serve an earlier generation or a second cluster. "+
			"Regardless of --admin, backups use the latest generation, and the oldest cluster if that generation has several: "+
			"see connect status", overview.IDs(others))
	}
	slices.SortStableFunc(sources, func(a, b admin.Member) int { return t.lagged[a.ID].Compare(t.lagged[b.ID]) })
	for _, m := range sources {
		s, err := t.takeOnce(ctx, m, wanted, begin)
		if err == nil {
			t.source = m
			return s, nil
		}
		if errors.Is(err, errNotWritten) {
			return nil, cli.Failf("backup failed: %w", err)
		}
		errs = append(errs, err)
		if ctx.Err() != nil {
			break
		}
	}
	return nil, cli.Failf("backup failed: %w", errors.Join(errs...))
}

// noSource says why no member can deliver a backup.
func (t *backupClient) noSource(ctx context.Context, answers []overview.Answer) error {
	if m := overview.Newest(answers, remote.FirstGroup); m != nil {
		if err := t.AskVoters(ctx, m); err != nil {
			return cli.Failf("backup failed: %w", err)
		}
	}
	return remote.NoAnswer(answers)
}

func (t *backupClient) takeOnce(ctx context.Context, m admin.Member, wanted *admin.Backup,
	begin func() (io.Writer, error)) (*backup.Summary, error) {
	w, err := begin()
	if err != nil {
		return nil, err
	}
	out := &output{Writer: w}
	s, err := t.takeFrom(ctx, m.Admin, wanted, out)
	if out.err != nil {
		return nil, fmt.Errorf("%w: %w", errNotWritten, out.err)
	}
	if err != nil {
		return nil, fmt.Errorf("member %d: %w", m.ID, err)
	}
	return s, nil
}

// errNotWritten says that the backup could not be written here, for example to a full disk. Asking another member would
// not help.
var errNotWritten = errors.New("cannot write the output")

// output remembers the first write error.
type output struct {
	io.Writer
	err error
}

func (o *output) Write(p []byte) (int, error) {
	n, err := o.Writer.Write(p)
	if file, ok := errors.AsType[*fs.PathError](err); ok {
		err = file.Err // the file has another name each time, so the same trouble would be told every second
	}
	o.err = cmp.Or(o.err, err)
	return n, err
}

// sourcesOf returns the serving members of the current history, those that lead the fewest groups first. Members of an earlier
// generation may have come back after a recovery, and serve the old state. A member whose log was deleted still has its state,
// but comes last: for a backup it creates its data directory, and one that was only moved could not be moved back then.
func sourcesOf(answers []overview.Answer) []admin.Member {
	answers = slices.DeleteFunc(slices.Clone(answers), func(a overview.Answer) bool {
		return a.Err != nil || a.Status.State != admin.StateServing && !a.Status.Files.LogDeleted
	})
	current := overview.CurrentHistory(answers)
	answers = slices.DeleteFunc(answers, func(a overview.Answer) bool { return a.Status.History() != current })
	rank := func(a overview.Answer) int {
		if a.Status.Files.LogDeleted {
			return math.MaxInt
		}
		return a.Status.Summary.Leading
	}
	slices.SortStableFunc(answers, func(a, b overview.Answer) int { return cmp.Compare(rank(a), rank(b)) })
	members := make([]admin.Member, len(answers))
	for i, a := range answers {
		members[i] = a.Member
	}
	return members
}

// passedOver returns the members that serve and are no sources, because they have another history.
func passedOver(answers []overview.Answer, sources []admin.Member) (ids []uint64) {
	for _, a := range answers {
		if a.Err == nil && a.Status.State == admin.StateServing &&
			!slices.ContainsFunc(sources, func(m admin.Member) bool { return m.ID == a.Member.ID }) {
			ids = append(ids, a.Member.ID)
		}
	}
	slices.Sort(ids)
	return ids
}

// takeFrom gets a backup from a member, and checks it on its way.
func (t *backupClient) takeFrom(ctx context.Context, address string, wanted *admin.Backup,
	w io.Writer) (*backup.Summary, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silence := time.AfterFunc(backupSilence, func() { cancel(fmt.Errorf("no data received for %v", backupSilence)) })
	defer silence.Stop()
	path := "/v1/backup"
	if len(wanted.Have) > 0 {
		path = "/v1/backup/log"
	}
	response, err := t.Request(ctx, http.MethodPost, address, path, wanted)
	if err != nil {
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	defer func() { _ = response.Body.Close() }()
	from := &pacedReader{ctx: ctx, from: response.Body, rate: t.rate, silence: silence}
	s, err := backup.Verify(io.TeeReader(from, w), t.begins)
	if err == nil || from.err == nil {
		return s, err
	}
	return nil, cmp.Or(context.Cause(ctx), remote.PlainError(from.err))
}

// pacedReader limits the rate at which an answer is read, and runs the silence timer while it waits for data.
type pacedReader struct {
	ctx     context.Context
	from    io.Reader
	rate    int64
	silence *time.Timer // runs during each read
	next    time.Time   // when the next part may be read
	err     error       // the last error of from, except io.EOF
}

const pacedBytes = 64 << 10 // read at once

func (r *pacedReader) Read(p []byte) (int, error) {
	if wait := time.Until(r.next); wait > 0 && !cli.Sleep(r.ctx, wait) {
		r.err = r.ctx.Err()
		return 0, r.err
	}
	r.silence.Reset(backupSilence)
	n, err := r.from.Read(p[:min(len(p), pacedBytes)])
	r.silence.Stop()
	if r.rate > 0 {
		now := time.Now()
		if r.next.Before(now) {
			r.next = now
		}
		r.next = r.next.Add(time.Duration(float64(n) / float64(r.rate) * float64(time.Second)))
	}
	if err != io.EOF {
		r.err = err
	}
	return n, err
}
