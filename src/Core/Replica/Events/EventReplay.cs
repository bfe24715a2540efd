using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Watches;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Watches;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Replica.Events;

/// <summary>
/// Replays the events that some watches would have received for past transactions, with the same code that delivers live events.
/// Writes them one after another, up to a limit.
/// </summary>
/// <param name="after">Events up to this position are omitted.</param>
/// <param name="visibility">What the client may see.</param>
/// <param name="maxEvents">The maximum number of events.</param>
/// <param name="maxBytes">The number of bytes after which no more events are written.</param>
/// <param name="output">Receives the events.</param>
/// <remarks>
/// A deletion is reported even if a protected node has taken the name since. If the client may read a node, but may not
/// list its parent, the replay withholds an event that a live watch would report, and so reports a loss after that
/// page. It also withholds names after it has examined 32 MiB of ancestors' paths. The administrator needs no ACLs, so
/// it also receives events that are older than the history of ACLs.
/// </remarks>
internal sealed class EventReplay(
    WatchEventPosition after, PastVisibility visibility, int maxEvents, int maxBytes, ByteBuffer output) : IWatchSink
{
    private const long Watcher = 1;
    private readonly int _start = output.Length;
    private readonly WatchEventPosition _after = after;
    private WatchManager? _watches;
    private WatchEventSequencer _ordinals;

    /// <summary>The number of events written.</summary>
    public int Count { get; private set; }

    /// <summary>The position up to which all events are written.</summary>
    public WatchEventPosition Position { get; private set; } = after;

    /// <summary>Whether an event did not fit. It is the next one after <see cref="Position"/>.</summary>
    public bool IsFull { get; private set; }

    /// <summary>Whether an event was withheld that a live watch gets, because its name is protected.</summary>
    public bool HasGap { get; private set; }

    /// <summary>Adds a watch.</summary>
    /// <returns>False when there are too many watches.</returns>
    public bool Watch(ReadOnlySpan<byte> path, WatchKind kind) => (_watches ??= new WatchManager(this)).Add(Watcher, path, kind) != WatchAddResult.LimitReached;

    /// <summary>Writes the events of the next transaction.</summary>
    public void Replay(Txn txn)
    {
        var reader = new TxnReader(Membership.ChangeOf(txn));
        while (!IsFull && reader.MoveNext(out var operation))
        {
            switch (operation.Type)
            {
                case OpCode.Create or OpCode.Create2 or OpCode.CreateContainer or OpCode.CreateTtl:
                    _ordinals.Skip(txn.Zxid, 2);
                    _watches?.Created(
                        txn.Zxid, operation.Path, AclList.Open, NodeStore.ParentPath(operation.Path), AclList.Open);
                    break;
                case OpCode.Delete or OpCode.DeleteContainer:
                    Deleted(txn.Zxid, operation.Path);
                    break;
                case OpCode.SetData or OpCode.Reconfig:
                    _ordinals.Next(txn.Zxid);
                    _watches?.DataChanged(txn.Zxid, operation.Path, AclList.Open);
                    break;
                case OpCode.CloseSession:
                    foreach (var path in operation.Paths)
                    {
                        Deleted(txn.Zxid, path);
                    }

                    break;
                default:
                    break;
            }
        }

        if (!IsFull)
        {
            AdvanceTo(WatchEventPosition.After(txn.Zxid));
        }
    }

    /// <summary>Records that all events up to a position are written.</summary>
    public void AdvanceTo(WatchEventPosition position) => Position = position > Position ? position : Position;

    /// <summary>The log has no ACLs. <see cref="Deliver"/> looks them up, only for the watched events.</summary>
    public bool MayRead(long watcher, AclList acl) => true;

    public void Deliver(long watcher, WatchEventType type, ReadOnlySpan<byte> path, WatchEventPosition at)
    {
        if (at <= _after || IsFull || !IsVisible(type, path, at))
        {
            return;
        }

        if (Count == maxEvents || output.Length - _start >= maxBytes)
        {
            IsFull = true;
            return;
        }

        var writer = new JuteWriter(output);
        writer.WriteLong(at.Zxid.Value);
        writer.WriteInt(at.Ordinal);
        writer.WriteInt((int)type);
        writer.WriteBuffer(path);
        Count++;
        Position = at;
    }

    private void Deleted(Zxid zxid, ReadOnlySpan<byte> path)
    {
        // A client asks for the events of a large removal page by page. Events of earlier pages are skipped, because matching them against the watches for each page would take a second.
        var ahead = _ordinals;
        if (IsFull || ahead.Skip(zxid, WatchManager.EventsOfDeletion) <= _after)
        {
            _ordinals = ahead;
            _watches?.SkipEvents(zxid, WatchManager.EventsOfDeletion);
            return;
        }

        _ordinals = ahead;
        _watches?.Deleted(zxid, path, AclList.Open, NodeStore.ParentPath(path), AclList.Open);
    }

    private bool IsVisible(WatchEventType type, ReadOnlySpan<byte> path, WatchEventPosition at)
    {
        var isDeletion = type == WatchEventType.NodeDeleted;
        var result = visibility.OfChange(path, at, supplied: 1, isDeletion);
        if (result == ChangeVisibility.Unlisted)
        {
            var watched = path;
            while (watched.Length > 1 && !_watches!.Contains(Watcher, watched, WatcherType.Any))
            {
                watched = NodeStore.ParentPath(watched);
            }

            result = visibility.OfChange(path, at, watched.Length, isDeletion);
        }

        HasGap |= result == ChangeVisibility.Unlisted;
        return result == ChangeVisibility.Visible;
    }
}
