using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Tests.Tree;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>Tests which slices of a snapshot allow a pause. The tree has 16 slices of just over 1 MiB, and the sessions one more. A snapshot is due after a log of 128 MiB.</summary>
public class SnapshotPacingTests
{
    private const int Mebibyte = 1 << 20;

    private readonly ReplicaState _state = new();
    private readonly List<Effect> _effects = [];
    private SnapshotScheduler _scheduler;
    private Zxid _zxid = Zxid.Of(new Epoch(1), 0);

    public SnapshotPacingTests()
    {
        _scheduler = new SnapshotScheduler(_state, every: null, Mebibyte, new Random(1));
        for (var i = 0; i < 16; i++)
        {
            Apply(TestTransactions.Create(_state.Tree, $"/n{i}", new byte[Mebibyte]));
        }
    }

    [Fact]
    public void Snapshot_pauses_when_it_exceeds_four_mebibytes()
    {
        _scheduler.Begin(0, _effects);

        Assert.Equal("...pppppppppppppp.", Complete(_ => { }));
    }

    [Fact]
    public void Snapshot_does_not_pause_while_it_is_behind_the_growth_of_the_log()
    {
        _scheduler.Begin(0, _effects);

        // The log may grow by 64 MiB during the snapshot. After 42 MiB, the snapshot may pause again only when the same share, 10.5 slices, is copied.
        Assert.Equal("...ppp....ppppppp.", Complete(slice => Log(slice == 6 ? 42 : 0)));
    }

    [Fact]
    public void Request_ends_the_pauses_of_the_running_snapshot_only()
    {
        _scheduler.Begin(0, _effects);
        Assert.Equal("...ppp............", Complete(slice =>
        {
            if (slice == 6)
            {
                _scheduler.Begin(0, _effects, isUrgent: true);
            }
        }));

        _scheduler.Begin(0, _effects);
        Assert.Equal("...pppppppppppppp.", Complete(_ => { }));
    }

    [Fact]
    public void Overdue_snapshot_does_not_pause()
    {
        Log(200);
        _scheduler.Begin(0, _effects);

        Assert.Equal("..................", Complete(_ => { }));
    }

    [Fact]
    public void Snapshot_keeps_pace_with_a_configured_number_of_transactions()
    {
        _scheduler = new SnapshotScheduler(_state, every: 3, Mebibyte, new Random(1));
        _scheduler.Begin(0, _effects);
        _scheduler.CountApplied();

        // The snapshot must be complete within half of the interval of 3 transactions. After one transaction, it may pause only when two thirds are copied.
        Assert.Equal("..........ppppppp.", Complete(_ => { }));
    }

    [Fact]
    public void Abandoned_snapshot_is_repeated_once_without_pauses()
    {
        _scheduler.Begin(0, _effects);
        Complete(_ => { }, isAbandoned: true);
        Assert.True(_scheduler.IsDue(0));

        _scheduler.Begin(0, _effects);
        Assert.Equal("..................", Complete(_ => { }, isAbandoned: true));
        Assert.False(_scheduler.IsDue(0));
    }

    /// <summary>Completes the snapshot, and returns a character for each slice: <c>p</c> if it allows a pause.</summary>
    private string Complete(Action<int> afterSlice, bool isAbandoned = false)
    {
        for (var slice = 1; slice <= _effects.Count; slice++)
        {
            afterSlice(slice);
            _scheduler.Continue(_effects, isAbandoned);
        }

        var pauses = string.Concat(_effects.Cast<ReplicaEffect.SnapshotChunk>().Select(c => c.MayPause ? 'p' : '.'));
        _effects.Clear();
        return pauses;
    }

    private void Log(int mebibytes)
    {
        var set = TestTransactions.SetData("/n0", new byte[Mebibyte], 1);
        for (var i = 0; i < mebibytes; i++)
        {
            Apply(set);
        }
    }

    private void Apply(byte[] payload) => _state.Replay(new Txn(_zxid = _zxid.Next(), TxnKind.Application, payload));
}
