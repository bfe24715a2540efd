using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Watches;

namespace GrainKeeper.Client.Caching;

/// <summary>Keeps a <see cref="SubtreeCopy"/> up to date, and publishes it. Runs on the session's scheduler.</summary>
/// <remarks>
/// <para>
/// In a subtree that is too large to read whole, it notices a new or deleted unreadable node at once only directly
/// below the top node, and otherwise at its next check. Beyond a limit, it keeps the nodes that it has read, applies
/// deletions to them, and drops the data of changed ones. It continues about 2 s after the subtree has shrunk, or at
/// its next check if only unreadable nodes were deleted.
/// </para>
/// <para>
/// Configuration must not mix new values with the old value of a node that has become unreadable. So its cache reads
/// all nodes again unless the server confirms that ACLs have hidden no change, and also after a reconnect.
/// </para>
/// </remarks>
internal sealed class SubtreeFollower
{
    private const int MaxBatchNodes = 1_000;
    private const int ReadOverhead = 32;

    /// <summary>If new changes have arrived during this many reads, the history completes the snapshot.</summary>
    private const int MaxRounds = 4;

    private static readonly TimeSpan HistoryPause = TimeSpan.FromMilliseconds(100);
    private static readonly TimeSpan FailurePause = TimeSpan.FromSeconds(2);
    private static readonly TimeSpan MaxLag = TimeSpan.FromSeconds(5);

    private readonly string _path;
    private readonly SubtreeCacheOptions _options;
    private readonly RecipeCall _call;
    private readonly SubtreeCopy _copy;
    private readonly PersistentWatch _watch;
    private readonly PersistentWatch _children;
    private readonly HashSet<RecipeCall> _readers = [];
    private volatile SubtreeSnapshot _current;
    private ITimer? _check;
    private int _batchNodes = MaxBatchNodes;
    private long _updates;
    private long _asOf;
    private WatchPosition _lastEvent;
    private bool _hasHiddenChange;
    private bool _isBehind = true;

    /// <summary>For <see cref="SubtreeCacheOptions.ChecksAcls"/>: ACLs hide no change up to this zxid.</summary>
    private long? _aclsCheckedAt;

    /// <summary>Whether the server must confirm that for the snapshot of the present update.</summary>
    private bool _needsConfirmation;
    private SubtreeSnapshot? _unconfirmed;

    internal SubtreeFollower(RecipeCall call, string path, SubtreeCacheOptions options)
    {
        (_call, _path, _options, _copy) = (call, path, options, new SubtreeCopy(path, options));
        _current = new SubtreeSnapshot(0, NodeSets.Empty, [], new TimeoutException($"{path} is not loaded yet"));
        _watch = new PersistentWatch(ClientWatchKind.Recursive, path, OnEvent)
        {
            IsInternal = true, CaughtUp = OnCaughtUp, Failed = call.Abort,
        };
        _children = new PersistentWatch(ClientWatchKind.Persistent, path, OnEventOfRoot)
        {
            IsInternal = true, CaughtUp = call.Wake, Failed = call.Abort,
        };
        _ = RunAsync();
    }

    /// <summary>The last snapshot. Thread-safe.</summary>
    internal SubtreeSnapshot Current => _current;

    /// <summary>Why it has stopped permanently; null while it runs.</summary>
    internal Exception? EndedBy { get; private set; }

    private ClientSession Session => _call.Session;

    /// <summary>Waits for a snapshot that has the changes which the session has seen, or is stale.</summary>
    /// <param name="reader">The call that waits.</param>
    /// <param name="isWanted">A further condition.</param>
    internal async Task<SubtreeSnapshot> WaitAsync(RecipeCall reader, Func<SubtreeSnapshot, bool> isWanted)
    {
        var (updates, seen) = (_updates, Session.LastZxid);
        _readers.Add(reader);
        try
        {
            await reader.UntilAsync(() => EndedBy is not null || (isWanted(_current)
                && (!_isBehind || _current.IsStale || (_updates > updates && _asOf >= seen))));
            return EndedBy is null ? _current : throw EndedBy;
        }
        finally
        {
            _readers.Remove(reader);
        }
    }

    /// <summary>Reads all nodes again.</summary>
    internal void Check()
    {
        _aclsCheckedAt = null;
        _copy.OnGap();
        FallBehind();
    }

    internal void Stop(Exception reason)
    {
        if (EndedBy is null)
        {
            SetProblem(reason);
            EndedBy = reason;
            _call.Abort(reason);
            _call.Dispose();
            _check?.Dispose();
            Session.Observers.Remove(OnStateChanged);
            _ = Session.UnwatchAsync(_watch);
            _ = Session.UnwatchAsync(_children);
        }
    }

    private async Task RunAsync()
    {
        Session.Observers.Add(OnStateChanged);
        try
        {
            await _call.WaitAsync(
                Task.WhenAll(Session.WatchAsync(_children, default), Session.WatchAsync(_watch, default)));
            while (true)
            {
                await _call.ChangedAsync();
                if (_isBehind && _watch.IsLive)
                {
                    await TryUpdateAsync();
                }
            }
        }
        catch (Exception e)
        {
            Stop(e);
        }
    }

    private async Task TryUpdateAsync()
    {
        if (_options.Delay > TimeSpan.Zero && _current.Zxid > 0)
        {
            await _call.PauseAsync(_options.Delay);
        }

        try
        {
            using var lag = _call.After(MaxLag, ReportLag);
            await UpdateAsync();
        }
        catch (Exception e) when (e is InvalidOperationException or GrainKeeperException
            && (EndedBy ?? Session.EndedBy) is null)
        {
            SetProblem(e);
            if (_copy.Excess is null)
            {
                _copy.Clear();
            }

            await _call.PauseAsync(FailurePause);
        }

        _check ??= _call.After(_options.CheckInterval, () =>
        {
            _check = null;
            Check();
        });
    }

    private async Task UpdateAsync()
    {
        var updates = _updates;
        (_needsConfirmation, _unconfirmed) = (_options.ChecksAcls && !_copy.IsSmall, null);
        if (_hasHiddenChange)
        {
            _hasHiddenChange = false;
            _copy.ListTopAgain();
        }

        ThrowIfTooLarge();
        for (var round = 1; _updates == updates && _watch.IsLive; round++)
        {
            // A node that has become unreadable reports no changes, so only a read shows that it is outdated.
            if (_options.ChecksAcls && _aclsCheckedAt is null)
            {
                (_aclsCheckedAt, _needsConfirmation) = (Session.LastZxid, false);
                _copy.ReadAllAgain();
            }
            else if (_copy.IsSmall && (round == 1 || _copy.HasOnlyChanges))
            {
                _copy.ReadAllAgain();
            }

            var partial = await ReadAsync(captures: round >= MaxRounds);
            ThrowIfTooLarge();
            if (partial is not null)
            {
                await CompleteAsync(partial);
            }

            if (_unconfirmed is { } snapshot)
            {
                _unconfirmed = null;
                await ConfirmAsync(snapshot);
            }

            if (partial is not null)
            {
                await _call.PauseAsync(HistoryPause);
            }
        }
    }

    private void ThrowIfTooLarge()
    {
        _copy.DropOutdated();
        if (_copy.Excess is { } excess)
        {
            throw new InvalidOperationException(excess);
        }
    }

    /// <summary>Reads some pending nodes, and publishes the copy if that completes it.</summary>
    private async Task<PartialSnapshot?> ReadAsync(bool captures)
    {
        PartialSnapshot? partial = null;
        var reads = _copy.NextReads(_batchNodes, Session.MaxFrame, ReadOverhead + Session.Chroot.Length);
        var body = RequestBodies.Reads(reads, Session.Chroot);
        var fits = await _call.RetryAsync(() => new PendingRequest<bool>(OpCode.MultiRead, body, _path, Take)
        {
            IsInternal = true, Accepted = ErrorCode.MarshallingError,
        });
        if (!fits)
        {
            _batchNodes = reads.Count(read => read is TreeRead.Data) is > 1 and var nodes ? nodes / 2
                : throw new InvalidOperationException(
                    $"{((TreeRead.Data)reads[0]).Path} and the names of its children exceed the limit of an answer: "
                    + "choose a path further down");
        }

        return partial;

        // Runs in order with the events.
        bool Take(ref JuteReader reader)
        {
            var results = ReplyBodies.Reads(ref reader);
            _copy.OnAnswer(reads, results.Count == reads.Count ? results : throw new FormatException("results differ"));
            if (_watch.IsLive && _copy.Excess is null)
            {
                if (_copy.IsComplete)
                {
                    _isBehind = _hasHiddenChange || _needsConfirmation;
                    Offer(new SubtreeSnapshot(Session.LastZxid, _copy.Nodes, _copy.Unreadable, null));
                }
                else if (captures)
                {
                    partial = _copy.Capture(Session.LastZxid);
                }
            }

            return true;
        }
    }

    /// <summary>Publishes a past state of a subtree that changes during every round trip.</summary>
    private async Task CompleteAsync(PartialSnapshot partial)
    {
        var (chroot, generation) = (Session.Chroot, Session.Generation);
        while (partial.Position < partial.Zxid)
        {
            var body = RequestBodies.History(chroot.ToServer(_path), true, partial.Position, partial.Zxid, 10_000);
            var page = await _call.RetryAsync(() => new PendingRequest<HistoryPage?>(
                OpCode.GetHistory, body, _path, (ref JuteReader reader) => ReplyBodies.History(ref reader, chroot))
            {
                IsInternal = true, Accepted = ErrorCode.Unimplemented,
            });
            if (page is null || generation != Session.Generation || !partial.TryApply(page))
            {
                return;
            }
        }

        if (Session.State == ClientState.Connected)
        {
            Offer(partial.ToSnapshot());
        }
    }

    /// <summary>Publishes a snapshot if the server confirms that ACLs have hidden no change from the watch.</summary>
    private async Task ConfirmAsync(SubtreeSnapshot snapshot)
    {
        if (_aclsCheckedAt is { } since)
        {
            var body = HiddenChanges.Request(Session.Chroot.ToServer(_path), since);
            await _call.RetryAsync(
                () => new PendingRequest<bool>(OpCode.ResumeWatches, body, _path, Take) { IsInternal = true });
        }

        // Runs in order with the events.
        bool Take(ref JuteReader reader)
        {
            if (HiddenChanges.AreRuledOut(ref reader) && _watch.IsLive && _aclsCheckedAt is not null)
            {
                _aclsCheckedAt = snapshot.Zxid;
                _isBehind = _hasHiddenChange || !_copy.IsComplete || _lastEvent.Zxid > snapshot.Zxid;
                Publish(snapshot);
            }
            else
            {
                _aclsCheckedAt = null;
            }

            return true;
        }
    }

    private void Offer(SubtreeSnapshot snapshot)
    {
        if (_needsConfirmation)
        {
            _unconfirmed = snapshot;
        }
        else
        {
            Publish(snapshot);
        }
    }

    private void OnEvent(WatchEvent change)
    {
        if (_options.OnlyTop && change.Path != _path && change.Type != WatchEventType.EventsLost)
        {
            return;
        }

        _lastEvent = change.Position;
        _copy.OnEvent(change);
        FallBehind();
    }

    /// <summary>Notices an unreadable child: the event of the parent then follows no event of the child.</summary>
    private void OnEventOfRoot(WatchEvent change)
    {
        if (change.Type == WatchEventType.NodeChildrenChanged && !_options.OnlyTop
            && _lastEvent != new WatchPosition(change.Zxid, change.Index - 1))
        {
            _hasHiddenChange = true;
            _copy.OnHiddenChild();
            FallBehind();
        }
    }

    private void OnCaughtUp()
    {
        // Another connection can have other identities.
        _aclsCheckedAt = null;
        FallBehind();
    }

    private void FallBehind()
    {
        _isBehind = true;
        _call.Signal();
    }

    private void OnStateChanged()
    {
        if (Session.State == ClientState.Expired)
        {
            // The next session may reach servers with other data.
            Check();
        }
        else if (Session.State == ClientState.Connecting && _current.Problem is not ConnectionLossException)
        {
            SetProblem(new ConnectionLossException($"no server is connected, so {_path} may have changed", _path));
        }
    }

    private void ReportLag()
    {
        if (!_current.IsStale && _isBehind)
        {
            SetProblem(new TimeoutException($"changes of {_path} were not read within {MaxLag.TotalSeconds} s"));
        }
    }

    private void SetProblem(Exception problem) =>
        Replace(new SubtreeSnapshot(_current.Zxid, _current.Set, _current.Unreadable, problem));

    private void Publish(SubtreeSnapshot next)
    {
        (_updates, _asOf) = (_updates + 1, next.Zxid);
        var isSame = !_current.IsStale && next.Set == _current.Set && next.Unreadable == _current.Unreadable;
        Replace(isSame ? _current : next);
    }

    private void Replace(SubtreeSnapshot next)
    {
        _current = EndedBy is null ? next : _current;
        foreach (var reader in _readers)
        {
            reader.Wake();
        }
    }
}
