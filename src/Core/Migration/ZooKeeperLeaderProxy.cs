using System.Buffers.Binary;
using System.Globalization;
using System.Text;
using GrainKeeper.Common;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Migration;

/// <summary>
/// Makes this server's replica follow the leader of a ZooKeeper ensemble. To ZooKeeper, the proxy is a learner that no configuration lists: an observer, or a follower during the switch. To the
/// replica, the proxy is the leader, so the replica is an ordinary ZAB learner with its log, snapshots and recovery. The proxy is a deterministic state machine without clock, thread or I/O.
/// </summary>
/// <remarks>
/// <para>The replica promises ZooKeeper's epochs and logs ZooKeeper's transactions under their original zxids. On each new connection, the proxy synchronizes with both sides at the same time:</para>
/// <list type="number">
/// <item>ZooKeeper's leader sends its epoch. Only then does the proxy become the replica's leader. The replica promises the epoch and reports its last zxid, which the proxy forwards to ZooKeeper.</item>
/// <item>The proxy translates DIFF, TRUNC and SNAP as they arrive. A snapshot is fuzzy up to the last commit before NEWLEADER, because ZooKeeper's leader queues NEWLEADER when the snapshot is complete.</item>
/// <item>
/// After UPTODATE the whole history is committed, and the replica applies it. An observer commits each later transaction when it
/// arrives (INFORM). A follower acknowledges it once it is on the replica's disk, and commits it on COMMIT.
/// </item>
/// </list>
/// <para>
/// <b>The switch.</b> A committed <c>reconfig</c> that names only the new servers ends ZooKeeper's ensemble. Its leader commits nothing more, and every quorum of the new servers has all
/// committed transactions. The new servers then run ZAB among themselves. <see cref="LeaderProxyInput.End"/> raises the epoch of the replica's history by the same amount on each server.
/// This preserves the order of the histories, and the new epochs exceed every epoch that ZooKeeper or an earlier ensemble of these servers could use.
/// </para>
/// <para>/zookeeper/config is not copied. ZooKeeper 3.6 and later send a hash of the tree with each transaction, and
/// after a mismatch the state is copied again. ZooKeeper 3.5 sends none, so "gk migrate compare" compares node by node.
/// With that version, the pzxid of a parent may be too low if a session with ephemeral nodes ends during the copy. Each
/// new server buffers at most 1 GiB of transactions during the copy.</para>
/// </remarks>
internal sealed class ZooKeeperLeaderProxy
{
    private const int MaxChunksInTransit = 16;
    private const int NotCounted = -1;
    private const long NoZxid = -1;
    private readonly LeaderProxyOptions _options;
    private readonly TxnTranslator _txns;
    private readonly ReceivedStream _received = new();
    private readonly List<Txn> _toSend = [];
    private readonly Queue<(Zxid Zxid, int Bytes)> _unacknowledged = new();
    private readonly Queue<(Zxid Zxid, ulong Hash)> _hashes = new();
    private readonly List<ReadOnlyMemory<byte>> _slices = [];
    private Connection _source = Connection.None;
    private Learner _replica = Learner.Loading;
    private ZabChannel? _channel;
    private SnapshotTranslator? _snapshot;
    private Epoch _epoch;
    private Zxid _lastReceived;
    private Zxid _lastSent;
    private Zxid _oldest;
    private Zxid _historyEnd;
    private Zxid _committed;
    private Zxid _commitSent;
    private Zxid? _truncatedTo;
    private (Zxid Zxid, byte[] Servers)? _reconfiguration;
    private Zxid? _proposedSwitch;
    private Zxid _replicaCommitted;
    private byte[] _lastServers = [];
    private bool _votes;
    private bool _isFollower;
    private bool _isLeaderAcknowledged;
    private Zxid _durable;
    private bool _needsCopy;
    private bool _isCopying;
    private bool _isSwitched;
    private bool _hasEnded;
    private int? _epochOffset;
    private Epoch? _lastEpoch;
    private long _bytesInTransit;
    private int _chunks;
    private int _chunksReceived;
    private long _lastReceivedAt;
    private bool _hasPing;
    private long _nextTick;

    /// <summary>Creates a proxy. The replica has no leader yet.</summary>
    /// <param name="options">Ids and limits.</param>
    public ZooKeeperLeaderProxy(LeaderProxyOptions options)
    {
        ArgumentNullException.ThrowIfNull(options);
        _options = options;
        _txns = new TxnTranslator(options.MaxTxnBytes);
        _epoch = new Epoch(options.SourceEpoch);
    }

    private enum Connection
    {
        None,
        Requested,
        AwaitingEpoch,
        AwaitingReplica,
        AwaitingSync,
        ReceivingState,
        ReceivingTail,
        ReceivingLog,
        AwaitingUpToDate,
        UpToDate,
    }

    private enum Learner
    {
        Loading,
        Looking,
        Elected,
        Promising,
        Synchronizing,
        AwaitingUpToDate,
        Serving,
    }

    /// <summary>Whether the host may pass on more received bytes. While this is false, the host must buffer them; a later step can make it true again.</summary>
    public bool AcceptsInput => _chunks - _chunksReceived < MaxChunksInTransit
        && (_source != Connection.UpToDate || _bytesInTransit < (_replica == Learner.Serving ? _options.MaxBytesInTransit : _options.MaxTailBytes));

    /// <summary>The monotonic time in ms at which a <see cref="LeaderProxyInput.Tick"/> is due.</summary>
    public long NextDeadline => _nextTick;

    /// <summary>The present progress.</summary>
    public LeaderProxyStatus Status { get; private set; } = new(LeaderProxyPhase.Connecting, Zxid.Zero, 0, 0, Zxid.Zero, 0);

    /// <summary>Handles one input and appends the effects, in the order in which they must be carried out.</summary>
    /// <param name="input">The input.</param>
    /// <param name="now">The time.</param>
    /// <param name="effects">Receives the effects. <see cref="ZabEffect.Send"/> is a message to this server's replica.</param>
    public void Step(LeaderProxyInput input, Now now, List<Effect> effects)
    {
        ArgumentNullException.ThrowIfNull(effects);
        try
        {
            Handle(input, now, effects);
        }
        catch (Exception e) when (e is JuteFormatException or NotTransferableException)
        {
            var isRefused = e is NotTransferableException;
            effects.Add(new LeaderProxyEffect.Problem(
                isRefused ? e.Message : $"ZooKeeper's leader has sent an invalid packet: {e.Message}", isRefused || _isCopying));
            Disconnect(e.Message, effects);
        }

        if (_source is Connection.None && _replica == Learner.Looking && !_hasEnded)
        {
            Continue(effects);
        }

        Status = Status with
        {
            Phase = _hasEnded ? LeaderProxyPhase.Ended
                : _source is Connection.ReceivingState or Connection.ReceivingTail ? LeaderProxyPhase.Copying
                : _replica == Learner.Serving && _source == Connection.UpToDate ? _isFollower ? LeaderProxyPhase.Joined : LeaderProxyPhase.Following
                : LeaderProxyPhase.Connecting,
            CopiedNodes = _snapshot?.Nodes ?? 0,
        };
    }

    private void Handle(LeaderProxyInput input, Now now, List<Effect> effects)
    {
        switch (input)
        {
            case LeaderProxyInput.ReplicaLooking:
                _channel = null;
                _replica = Learner.Looking;
                if (_source > Connection.AwaitingReplica)
                {
                    // ZooKeeper's leader continues from the position that the replica reported earlier. That position is no
                    // longer valid, so the proxy must connect again.
                    Close("the replica starts again", effects);
                }

                TryElect(effects);
                break;
            case LeaderProxyInput.ReplicaMessage(var envelope):
                OnReplicaMessage(envelope, effects);
                break;
            case LeaderProxyInput.Connected when _source == Connection.Requested:
                _source = Connection.AwaitingEpoch;
                _lastReceivedAt = now.Monotonic;
                Introduce(effects);
                break;
            case LeaderProxyInput.Received(var bytes) when _source >= Connection.AwaitingEpoch:
                _lastReceivedAt = now.Monotonic;
                _received.Append(bytes.Span);
                Decode(effects);
                break;
            case LeaderProxyInput.ReplicaLost when _epochOffset is not null && !_hasEnded:
                // The replica has no history whose epoch could be raised. It gets the history from this ensemble's leader.
                Finish(effects);
                break;
            case LeaderProxyInput.Disconnected(var reason) when _source != Connection.None:
                if (_isCopying)
                {
                    effects.Add(new LeaderProxyEffect.Problem($"the copy is incomplete: {reason}", true));
                }

                _source = Connection.None;
                Abandon(reason, effects);
                break;
            case LeaderProxyInput.TreeHashed(var zxid, var hash):
                Verify(zxid, hash, effects);
                break;
            case LeaderProxyInput.RoleChanged(var votes):
                _votes = votes;
                if (!_isCopying)
                {
                    ChangeRole(effects);
                }

                break;
            case LeaderProxyInput.End(var offset) when _epochOffset is null:
                _epochOffset = offset;
                Disconnect("the ensemble continues without ZooKeeper", effects);
                break;
            case LeaderProxyInput.Tick:
                Tick(now, effects);
                break;
            default:
                // The input belongs to a connection that has ended.
                break;
        }

        if (_nextTick <= now.Monotonic)
        {
            _nextTick = now.Monotonic + _options.HeartbeatInterval;
        }
    }

    private void Tick(Now now, List<Effect> effects)
    {
        if (_channel is not null)
        {
            Send(new ZabMessage.Ping(_commitSent), effects);
        }

        if (_source >= Connection.AwaitingEpoch && AcceptsInput && now.Monotonic - _lastReceivedAt > _options.SourceTimeout)
        {
            var reason = $"ZooKeeper's leader was silent for {now.Monotonic - _lastReceivedAt} ms";
            effects.Add(new LeaderProxyEffect.Problem(reason, _isCopying));
            Disconnect(reason, effects);
        }
    }

    /// <summary>
    /// Connects to ZooKeeper. After the switch, it instead makes the proxy the replica's leader, in order to raise the replica's epoch. Called when the
    /// replica has no leader and no connection exists.
    /// </summary>
    private void Continue(List<Effect> effects)
    {
        if (_epochOffset is null)
        {
            _source = Connection.Requested;
            effects.Add(new LeaderProxyEffect.Connect());
            return;
        }

        _replica = Learner.Elected;
        effects.Add(new LeaderProxyEffect.Elect());
    }

    private void TryElect(List<Effect> effects)
    {
        if (_source == Connection.AwaitingReplica && _replica == Learner.Looking)
        {
            _replica = Learner.Elected;
            effects.Add(new LeaderProxyEffect.Elect());
        }
    }

    private void Introduce(List<Effect> effects)
    {
        Span<byte> data = stackalloc byte[20];
        BinaryPrimitives.WriteInt64BigEndian(data, _options.SourceId);
        BinaryPrimitives.WriteInt32BigEndian(data[8..], QuorumPacket.ProtocolVersion);
        BinaryPrimitives.WriteInt64BigEndian(data[12..], 0);

        // If a copy is needed, join as an observer: ZooKeeper's leader waits only a short time for a follower to write a snapshot to disk.
        _isFollower = _votes && !_needsCopy;

        // Report accepted epoch 0 and configuration version 0, because these values never influence ZooKeeper's ensemble.
        SendToSource(_isFollower ? QuorumPacketType.FollowerInfo : QuorumPacketType.ObserverInfo, 0, data, effects);
    }

    /// <summary>Reconnects if the server must change between observer and follower.</summary>
    private void ChangeRole(List<Effect> effects)
    {
        if (_source >= Connection.AwaitingEpoch && _isFollower != _votes)
        {
            Disconnect(_votes ? "this server joins as a follower" : "this server observes again", effects);
        }
    }

    private void CopyAsObserver(List<Effect> effects)
    {
        _needsCopy = true;
        Disconnect("the whole state is needed: this server copies it as an observer", effects);
    }

    private void Decode(List<Effect> effects)
    {
        // After the switch ZooKeeper commits nothing more.
        while (_source >= Connection.AwaitingEpoch && !_isSwitched)
        {
            if (_source == Connection.ReceivingState)
            {
                _snapshot!.Read(_received, _slices);
                SendSlices(isLast: false, effects);
                if (!_snapshot.IsRead)
                {
                    break;
                }

                _source = Connection.ReceivingTail;
            }

            var reader = new PartialJuteReader(_received.Unread);
            if (!QuorumPacket.TryRead(ref reader, out var packet))
            {
                break;
            }

            _received.Advance(reader.Position);
            Handle(packet, effects);
        }

        FlushProposals(effects);
    }

    private void Handle(in QuorumPacket packet, List<Effect> effects)
    {
        switch (packet.Type)
        {
            case QuorumPacketType.LeaderInfo when _source == Connection.AwaitingEpoch:
                OnEpoch(new Zxid(packet.Zxid).Epoch, effects);
                break;
            case QuorumPacketType.Diff when _source == Connection.AwaitingSync:
                _source = Connection.ReceivingLog;
                Begin(_lastReceived);
                Send(new ZabMessage.SyncDiff(new Zxid(packet.Zxid)), effects);
                break;
            case QuorumPacketType.Trunc or QuorumPacketType.Snap when _source == Connection.AwaitingSync && packet.Zxid < _replicaCommitted.Value:
                // ZooKeeper's leader reports a commit before it applies the transaction itself. So its state can briefly be behind a transaction that the
                // replica has already applied and cannot discard. The proxy connects again.
                var lag = $"ZooKeeper's leader is at 0x{packet.Zxid:x}, and has committed transactions up to {_replicaCommitted}: it is asked again";
                effects.Add(new LeaderProxyEffect.Problem(lag, false));
                Disconnect(lag, effects);
                break;
            case QuorumPacketType.Snap when _source == Connection.AwaitingSync && _isFollower:
                CopyAsObserver(effects);
                break;
            case QuorumPacketType.Trunc when _source == Connection.AwaitingSync && packet.Zxid < _oldest.Value:
                // The replica's log does not reach back to this zxid.
                _needsCopy = true;
                Disconnect($"the log cannot be truncated after 0x{packet.Zxid:x}: the whole state is needed", effects);
                break;
            case QuorumPacketType.Trunc when _source == Connection.AwaitingSync:
                _source = Connection.ReceivingLog;
                _truncatedTo = new Zxid(packet.Zxid);
                Begin(_truncatedTo.Value);
                Send(new ZabMessage.SyncTruncate(_lastReceived, _lastReceived), effects);
                break;
            case QuorumPacketType.Snap when _source == Connection.AwaitingSync:
                _source = Connection.ReceivingState;
                _snapshot = new SnapshotTranslator();
                _isCopying = true;
                Begin(new Zxid(packet.Zxid));
                Send(new ZabMessage.SyncSnapshot(_lastReceived, _lastReceived), effects);
                break;
            case QuorumPacketType.Proposal when _source >= Connection.ReceivingTail:
                OnTransaction(packet.Data, isCommitted: false);
                break;
            case QuorumPacketType.Inform when _source >= Connection.ReceivingTail:
                OnTransaction(packet.Data, isCommitted: true);
                break;
            case QuorumPacketType.InformAndActivate when _source >= Connection.ReceivingTail && packet.Data.Length > sizeof(long):
                OnTransaction(packet.Data[sizeof(long)..], isCommitted: true);
                OnActivated(new Zxid(packet.Zxid), effects);
                break;
            case QuorumPacketType.Commit when _source >= Connection.ReceivingTail:
                Commit(new Zxid(packet.Zxid));
                break;
            case QuorumPacketType.CommitAndActivate when _source >= Connection.ReceivingTail:
                Commit(new Zxid(packet.Zxid));
                OnActivated(new Zxid(packet.Zxid), effects);
                break;
            case QuorumPacketType.NewLeader when _source is Connection.ReceivingTail or Connection.ReceivingLog:
                OnNewLeader(packet, effects);
                break;
            case QuorumPacketType.UpToDate when _source == Connection.AwaitingUpToDate:
                _source = Connection.UpToDate;

                // Overwrite SourceZxid even if it decreases: an earlier leader may have reported later transactions that were never committed.
                Status = Status with { SourceZxid = Later(_committed, _historyEnd) };
                SendToSource(QuorumPacketType.Ack, Zxid.Of(_epoch, 0).Value, default, effects);
                var isSwitched = NamesOnlyNewServers(_lastServers, out var version) && version <= _committed;
                TryServe(effects);
                if (isSwitched)
                {
                    // The leader has committed the switch while this server was disconnected.
                    FinishSwitch(version, effects);
                }

                break;
            case QuorumPacketType.Ping:
                ReportSource(new Zxid(packet.Zxid));
                Status = Status with
                {
                    LastPing = _lastReceivedAt,
                    PingInterval = _hasPing ? _lastReceivedAt - Status.LastPing : Status.PingInterval,
                };
                _hasPing = true;
                if (_isLeaderAcknowledged)
                {
                    SendToSource(QuorumPacketType.Ping, packet.Zxid, default, effects);
                }

                break;
            case QuorumPacketType.LeaderInfo or QuorumPacketType.Diff or QuorumPacketType.Trunc or QuorumPacketType.Snap or QuorumPacketType.Proposal or QuorumPacketType.Inform
                or QuorumPacketType.InformAndActivate or QuorumPacketType.Commit or QuorumPacketType.CommitAndActivate or QuorumPacketType.NewLeader or QuorumPacketType.UpToDate:
                throw new JuteFormatException($"{packet.Type} is out of place in {_source}");
            default:
                // Answers to requests that this program does not send.
                break;
        }
    }

    /// <summary>Starts the synchronization at a committed transaction, up to which the replica's log will equal ZooKeeper's.</summary>
    private void Begin(Zxid last)
    {
        _lastReceived = _lastSent = _committed = last;
        _proposedSwitch = null;
    }

    private void OnEpoch(Epoch epoch, List<Effect> effects)
    {
        if (epoch < _epoch)
        {
            throw new JuteFormatException($"its epoch is {epoch}, but its ensemble has had epoch {_epoch}");
        }

        if (epoch.Value < 0 || epoch.Value >= _options.MaxEpoch)
        {
            throw new NotTransferableException($"ZooKeeper's epoch is {epoch}, at most {_options.MaxEpoch} are possible: too few epochs would be left for this ensemble");
        }

        _epoch = epoch;
        _source = Connection.AwaitingReplica;
        TryElect(effects);
    }

    private void OnTransaction(ReadOnlySpan<byte> bytes, bool isCommitted)
    {
        var translated = _txns.Translate(bytes);
        var txn = translated.Txn;

        // Skip transactions that the snapshot already contains.
        if (txn.Zxid > _lastReceived)
        {
            if (translated.TreeHash is { } hash)
            {
                _hashes.Enqueue((txn.Zxid, hash));
            }

            if (translated.Servers is { } servers)
            {
                _reconfiguration = (txn.Zxid, servers);
                _proposedSwitch = NamesOnlyNewServers(servers, out _) ? txn.Zxid : _proposedSwitch;
            }

            _lastReceived = txn.Zxid;
            _bytesInTransit += txn.Payload.Length;
            _unacknowledged.Enqueue((txn.Zxid, txn.Payload.Length));
            _toSend.Add(txn);
            if (_source == Connection.ReceivingTail && _bytesInTransit > _options.MaxTailBytes)
            {
                throw new NotTransferableException($"more than {_options.MaxTailBytes} bytes were written while the state was copied: copy it when there are fewer writes");
            }
        }

        if (isCommitted)
        {
            Commit(txn.Zxid);
        }
    }

    private void Commit(Zxid zxid)
    {
        _committed = Later(_committed, zxid < _lastReceived ? zxid : _lastReceived);
        if (zxid > _proposedSwitch)
        {
            // ZooKeeper commits nothing after a completed switch. So a later commit means that the switch was interrupted, and that the
            // operator has put ZooKeeper back into service.
            _proposedSwitch = null;
        }

        ReportSource(zxid);
    }

    /// <summary>
    /// Records ZooKeeper's latest zxid in the status. Ignores counter 0, which a leader reports before its first transaction.
    /// Records at most the zxid of a proposed switch, because ZooKeeper commits nothing after a complete switch.
    /// </summary>
    private void ReportSource(Zxid zxid)
    {
        if (zxid.Counter > 0)
        {
            Status = Status with { SourceZxid = Later(Status.SourceZxid, _proposedSwitch < zxid ? _proposedSwitch.Value : zxid) };
        }
    }

    private void OnNewLeader(in QuorumPacket packet, List<Effect> effects)
    {
        if (_source == Connection.ReceivingTail)
        {
            // The leader queues this packet after all transactions that the snapshot may contain.
            _slices.AddRange(_snapshot!.Complete(_committed));
            SendSlices(isLast: true, effects);
            _needsCopy = false;
            _truncatedTo = null;
            effects.Add(new LeaderProxyEffect.Copied(_snapshot.Nodes, _snapshot.Sessions, _snapshot.Largest.Bytes, _snapshot.Largest.Path));
            _snapshot = null;
            _source = Connection.ReceivingLog;
        }

        SendProposals(effects);
        _lastServers = packet.Data.ToArray();
        _source = Connection.AwaitingUpToDate;
        _historyEnd = _lastSent;
        Send(new ZabMessage.NewLeader(_epoch, _historyEnd), effects);
        if (!_isFollower)
        {
            // Acknowledge at once: the leader does not rely on an observer's disk, and would close the connection if writing the snapshot took too long.
            AcknowledgeLeader(effects);
        }
    }

    /// <summary>Acknowledges NEWLEADER. The leader disconnects a learner that sends any other packet first.</summary>
    private void AcknowledgeLeader(List<Effect> effects)
    {
        _isLeaderAcknowledged = true;
        SendToSource(QuorumPacketType.Ack, Zxid.Of(_epoch, 0).Value, default, effects);
    }

    private void OnActivated(Zxid zxid, List<Effect> effects)
    {
        if (_reconfiguration is { } reconfiguration && reconfiguration.Zxid == zxid && NamesOnlyNewServers(reconfiguration.Servers, out _))
        {
            FinishSwitch(zxid, effects);
        }
    }

    private void FinishSwitch(Zxid zxid, List<Effect> effects)
    {
        FlushProposals(effects);
        _isSwitched = true;
        effects.Add(new LeaderProxyEffect.SwitchCommitted(zxid));
    }

    /// <summary>Whether a server list in ZooKeeper's format names servers of this ensemble, and no others.</summary>
    /// <param name="servers">The list.</param>
    /// <param name="version">The zxid of the reconfiguration that has proposed it.</param>
    private bool NamesOnlyNewServers(ReadOnlySpan<byte> servers, out Zxid version)
    {
        const string Server = "server.";
        const string Version = "version=";
        version = Zxid.Zero;
        var found = false;
        foreach (var line in Encoding.UTF8.GetString(servers).AsSpan().EnumerateLines())
        {
            if (line.StartsWith(Server, StringComparison.Ordinal))
            {
                var end = line.IndexOf('=');
                found = end > 0 && int.TryParse(line[Server.Length..end], NumberStyles.None, CultureInfo.InvariantCulture, out var id) && _options.NewServers.Contains(id);
                if (!found)
                {
                    return false;
                }
            }
            else if (line.StartsWith(Version, StringComparison.Ordinal) && long.TryParse(line[Version.Length..], NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out var zxid))
            {
                version = new Zxid(zxid);
            }
        }

        return found;
    }

    private void SendSlices(bool isLast, List<Effect> effects)
    {
        for (var i = 0; i < _slices.Count; i++)
        {
            Send(new ZabMessage.SnapshotChunk(_chunks++, isLast && i == _slices.Count - 1, _slices[i]), effects);
        }

        _slices.Clear();
    }

    /// <summary>Sends the decoded transactions to the replica in one batch, followed by the commit position.</summary>
    private void FlushProposals(List<Effect> effects)
    {
        if (_channel is null)
        {
            return;
        }

        SendProposals(effects);
        if (_committed > _commitSent && _source >= Connection.AwaitingUpToDate)
        {
            MarkCommitted(_committed);
            Send(new ZabMessage.Commit(_committed), effects);
        }
    }

    /// <summary>Sends transactions to the replica. Before NEWLEADER it sends only committed ones, which form the history that the replica makes durable first. Uncommitted ones wait until after NEWLEADER.</summary>
    private void SendProposals(List<Effect> effects)
    {
        var count = _source >= Connection.AwaitingUpToDate ? _toSend.Count : _source == Connection.ReceivingLog ? _toSend.FindLastIndex(t => t.Zxid <= _committed) + 1 : 0;
        if (count > 0)
        {
            _lastSent = _toSend[count - 1].Zxid;
            MarkCommitted(_committed < _lastSent ? _committed : _lastSent);
            Send(new ZabMessage.Proposals([.. _toSend.Take(count)], _commitSent), effects);
            _toSend.RemoveRange(0, count);
        }
    }

    /// <summary>Records the commit position that the next message carries. Once the replica has applied these transactions, it can no longer discard them.</summary>
    private void MarkCommitted(Zxid upTo)
    {
        _commitSent = upTo;
        _replicaCommitted = _replica == Learner.Serving ? Later(_replicaCommitted, upTo) : _replicaCommitted;
    }

    private void OnReplicaMessage(ZabEnvelope envelope, List<Effect> effects)
    {
        if (envelope is { Sequence: 0, Message: ZabMessage.FollowerInfo info })
        {
            if (_replica == Learner.Elected)
            {
                _channel = new ZabChannel(_options.Self, envelope.Channel);
                _channel.Receive(envelope);
                if (_epochOffset is null && _source != Connection.AwaitingReplica)
                {
                    Abandon("the connection to ZooKeeper's leader has ended", effects);
                    return;
                }

                _replica = Learner.Promising;
                Send(new ZabMessage.LeaderInfo(_epochOffset is null ? _epoch : _lastEpoch ?? info.AcceptedEpoch), effects);
            }

            return;
        }

        if (_channel is null || envelope.Channel != _channel.Number || _channel.Receive(envelope) != ZabChannel.SequenceCheck.Next)
        {
            return;
        }

        switch (envelope.Message)
        {
            case ZabMessage.AckEpoch position when _replica == Learner.Promising:
                _replica = Learner.Synchronizing;
                OnPosition(position, effects);
                break;
            case ZabMessage.SnapshotChunkReceived:
                _chunksReceived++;
                break;
            case ZabMessage.AckNewLeader(var last) when _replica == Learner.Synchronizing:
                _replica = Learner.AwaitingUpToDate;
                OnHistoryDurable(last, effects);
                break;
            case ZabMessage.Ack(var last):
                Acknowledge(last, effects);
                break;
            case ZabMessage.Leaving(var reason):
                _channel = null;
                if (_source > Connection.AwaitingReplica)
                {
                    effects.Add(new LeaderProxyEffect.Problem($"the replica has left: {reason}", _isCopying));
                }

                break;
            default:
                break;
        }
    }

    private void OnPosition(ZabMessage.AckEpoch position, List<Effect> effects)
    {
        if (_epochOffset is { } offset)
        {
            EnterLastEpoch(position, offset, effects);
            return;
        }

        // If the replica could not truncate its log as requested, the two histories have no known common transaction.
        _needsCopy |= _truncatedTo < position.LastZxid;
        _truncatedTo = null;
        var hasHistory = position.CurrentEpoch > Epoch.None && position.LastZxid > Zxid.Zero && !_needsCopy;
        if (_isFollower && !hasHistory)
        {
            CopyAsObserver(effects);
            return;
        }

        (_lastReceived, _oldest) = (position.LastZxid, position.OldestZxid);
        Span<byte> epoch = stackalloc byte[sizeof(int)];
        BinaryPrimitives.WriteInt32BigEndian(epoch, NotCounted);
        _source = Connection.AwaitingSync;
        SendToSource(QuorumPacketType.AckEpoch, hasHistory ? position.LastZxid.Value : NoZxid, epoch, effects);
    }

    /// <summary>Makes the replica enter the raised epoch, with which it takes part in this ensemble's elections. A replica without a complete history gets the history from the next leader.</summary>
    private void EnterLastEpoch(ZabMessage.AckEpoch position, int offset, List<Effect> effects)
    {
        if (position.CurrentEpoch == Epoch.None || position.CurrentEpoch.Value >= offset)
        {
            Finish(effects);
        }
        else if (_lastEpoch is null)
        {
            // Compute the raised epoch from the replica's current epoch, not from its promised epoch. After a crash the replica may have promised the raised
            // epoch without entering it, but it cannot have promised a higher epoch. All servers must raise their epochs by the same amount, regardless of
            // such a promise, so that the longest history wins the election.
            _lastEpoch = new Epoch(offset + position.CurrentEpoch.Value - _options.SourceEpoch);
            Abandon("its epoch is known", effects);
        }
        else
        {
            Send(new ZabMessage.SyncDiff(position.LastZxid), effects);
            Send(new ZabMessage.NewLeader(_lastEpoch.Value, position.LastZxid), effects);
        }
    }

    private void OnHistoryDurable(Zxid last, List<Effect> effects)
    {
        if (_epochOffset is not null)
        {
            Finish(effects);
            return;
        }

        if (_isFollower)
        {
            AcknowledgeLeader(effects);
        }

        Acknowledge(last, effects);
        TryServe(effects);
    }

    private void TryServe(List<Effect> effects)
    {
        if (_source == Connection.UpToDate && _replica == Learner.AwaitingUpToDate)
        {
            FlushProposals(effects);
            _replica = Learner.Serving;
            _isCopying = false;
            MarkCommitted(_committed);
            Send(new ZabMessage.UpToDate(_committed), effects);
            ChangeRole(effects);
        }
    }

    private void Acknowledge(Zxid upTo, List<Effect> effects)
    {
        _durable = Later(_durable, upTo);
        if (_source >= Connection.AwaitingUpToDate && !_isLeaderAcknowledged)
        {
            return;
        }

        while (_unacknowledged.TryPeek(out var first) && first.Zxid <= _durable)
        {
            _unacknowledged.Dequeue();
            _bytesInTransit -= first.Bytes;
            if (_isFollower && _source >= Connection.AwaitingUpToDate)
            {
                SendToSource(QuorumPacketType.Ack, first.Zxid.Value, default, effects);
            }
        }
    }

    private void Verify(Zxid zxid, ulong hash, List<Effect> effects)
    {
        while (_hashes.TryPeek(out var first) && first.Zxid <= zxid)
        {
            _hashes.Dequeue();
            if (first.Zxid != zxid)
            {
                continue;
            }

            if (first.Hash == hash)
            {
                Status = Status with { VerifiedZxid = zxid, VerifiedHash = hash };
                continue;
            }

            Status = Status with { Differences = Status.Differences + 1 };
            _needsCopy = true;
            var reason = $"after transaction {zxid} the tree differs from ZooKeeper's (hash {hash:x16} instead of {first.Hash:x16}): it is copied again";
            effects.Add(new LeaderProxyEffect.Problem(reason, true));
            Disconnect(reason, effects);
        }
    }

    private void Finish(List<Effect> effects)
    {
        _hasEnded = true;
        effects.Add(new LeaderProxyEffect.Ended());
        Abandon("the ensemble elects its own leader", effects);
    }

    /// <summary>Closes the connection to ZooKeeper, and makes the replica look for a leader again.</summary>
    private void Disconnect(string reason, List<Effect> effects)
    {
        Close(reason, effects);
        Abandon(reason, effects);
    }

    private void Close(string reason, List<Effect> effects)
    {
        if (_source != Connection.None)
        {
            _source = Connection.None;
            effects.Add(new LeaderProxyEffect.Disconnect(reason));
        }

        Reset();
    }

    private void Abandon(string reason, List<Effect> effects)
    {
        Reset();
        if (_channel is not null)
        {
            Send(new ZabMessage.Leaving(reason.Length <= 200 ? reason : reason[..200]), effects);
            _channel = null;
        }
    }

    private void Reset()
    {
        _received.Clear();
        _snapshot = null;
        _toSend.Clear();
        _slices.Clear();
        _unacknowledged.Clear();
        _hashes.Clear();
        _reconfiguration = null;
        _isCopying = false;
        (_isLeaderAcknowledged, _durable) = (false, Zxid.Zero);
        _hasPing = false;
        (_bytesInTransit, _chunks, _chunksReceived) = (0, 0, 0);
        (_committed, _commitSent) = (Zxid.Zero, Zxid.Zero);
    }

    private void Send(ZabMessage message, List<Effect> effects) => _channel?.Send(message, effects);

    private static void SendToSource(QuorumPacketType type, long zxid, ReadOnlySpan<byte> data, List<Effect> effects) =>
        effects.Add(new LeaderProxyEffect.Send(QuorumPacket.Write(type, zxid, data)));

    private static Zxid Later(Zxid a, Zxid b) => a > b ? a : b;
}
