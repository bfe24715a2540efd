using System.Buffers;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Standby.Procedures;
using GrainKeeper.Core.Tests.Replica;

namespace GrainKeeper.Core.Tests.Standby;

/// <summary>A standby of one server with the trees root and shop. The test plays the active ensemble.</summary>
internal sealed class CopyingStandby
{
    private long _tickets = 100;

    public CopyingStandby()
    {
        Record = Root.CreateRecord() with { IsSecond = true };
        Assert.Null(Send(new StandbyCommand.SetRecord(Record)));
    }

    public TestServer Root { get; } = new TestEnsemble(1).Leader;

    public TestServer Shop { get; } = new TestEnsemble(1, new ReplicaOptions { Tree = "shop" }).Leader;

    public StandbyRecord Record { get; }

    /// <summary>The last state that the root tree has reported.</summary>
    public RootStandbyState State => Root.StandbyEffects.OfType<ReplicaEffect.StandbyChanged>().Last().State;

    /// <summary>What the server reports while its trees are mixed; otherwise null.</summary>
    public string? Inconsistency => Shop.State.HasNodes ? MixedHistories.NewerTree : null;

    /// <summary>Begins a full copy of an empty tree. Returns the action that delivers it.</summary>
    public static Action BeginCopy(TestServer tree)
    {
        tree.Answer(tree.LastAsked<StandbyQuestion.Fetch>(), new StandbyAnswer.Diverged([], false));
        var source = new TestEnsemble(1).Leader;
        new TestClient(source).Connect().Create("/copied");
        var reader = source.Core.OpenState();
        return () =>
        {
            for (var (index, hasMore) = (0, true); hasMore; index++)
            {
                var data = new ArrayBufferWriter<byte>();
                hasMore = reader.ReadNext(data, 1 << 20);
                var asked = tree.StandbyEffects.OfType<ReplicaEffect.AskRemote>().LastOrDefault(a =>
                    StandbyQuestion.Decode(a.Question.Span) is StandbyQuestion.Copy copy && copy.Index == index);
                var slice = new StandbyAnswer.Slice(1, index, reader.Zxid, !hasMore, data.WrittenMemory);
                tree.Answer(asked?.Ticket ?? 0, slice);
            }
        };
    }

    /// <summary>Sends a command to the root tree, informs the other tree, and returns the refusal.</summary>
    public string? Send(StandbyCommand command)
    {
        Root.Command(command, ++_tickets);
        Shop.Run(new ReplicaInput.RootStandbyChanged(State));
        return Assert.Single(Root.Results(_tickets));
    }

    public PairView Read() => new([
        new PairServerView(1, "host", IsVoter: true)
        {
            Leads = true,
            Pair = Record.Pair,
            Role = Root.Core.Status.Standby!.Role,
            NextGeneration = Root.Core.Status.Standby.NextGeneration,
            Inconsistency = Inconsistency ?? string.Empty,
        },
    ]);
}
