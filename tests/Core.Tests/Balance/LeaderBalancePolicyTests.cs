using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Balance;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Tests.Balance;

public sealed class LeaderBalancePolicyTests
{
    private const int Quiet = 30_000;
    private const int Interval = 5_000;
    private static readonly string[] Trees = ["audit", "bills", "carts", "deeds", "root"];
    private static readonly QuorumConfiguration Three = new(Zxid.Zero, Enumerable.Range(1, 3).Select(id => new Member(new ServerId(id), MemberRole.Participant)));

    private readonly Dictionary<string, (int Leader, int Epoch)> _leaders = Trees.ToDictionary(t => t, _ => (3, 1));
    private readonly Dictionary<int, LeaderBalancePolicy> _servers = Enumerable.Range(1, 3).ToDictionary(id => id, id => new LeaderBalancePolicy(new ServerId(id), Quiet));
    private readonly List<(long Time, string Tree, int From, int To)> _moves = [];
    private long _now;
    private long _committed = 100;

    [Fact]
    public void Leaderships_are_transferred_one_at_a_time_until_balanced()
    {
        Run(20 * Quiet);

        Assert.Equal([("audit", 3, 1), ("bills", 3, 2), ("carts", 3, 1)], _moves.Select(m => (m.Tree, m.From, m.To)));
        Assert.All(_moves.Zip(_moves.Skip(1)), m => Assert.InRange(m.Second.Time - m.First.Time, Quiet, 2 * Quiet));
        Assert.Equal([2, 1, 2], Enumerable.Range(1, 3).Select(s => _leaders.Values.Count(l => l.Leader == s)));
    }

    [Fact]
    public void No_leadership_is_transferred_when_leader_counts_differ_by_one()
    {
        foreach (var (tree, leader) in Trees.Zip([1, 1, 2, 2, 3]))
        {
            _leaders[tree] = (leader, 1);
        }

        Run(20 * Quiet);
        Assert.Empty(_moves);
    }

    public static TheoryData<string> Problems => ["no answer", "no leader", "another leader", "another epoch", "behind", "a server is missing"];

    [Theory]
    [MemberData(nameof(Problems))]
    public void No_leadership_is_transferred_until_all_replicas_were_healthy_for_a_while(string trouble)
    {
        Run(Quiet - Interval);
        Run(20 * Quiet, seats => trouble switch
        {
            "no answer" => null,
            "no leader" => Change(seats, s => s with { Leader = null }),
            "another leader" => Change(seats, s => s with { Leader = new ServerId(2) }),
            "another epoch" => Change(seats, s => s with { Epoch = new Epoch(0) }),
            "behind" => Change(seats, s => s with { Committed = new Zxid(7) }),
            _ => [.. seats.Where(s => s.Server.Value != 1)],
        });
        Assert.Empty(_moves);
        var well = _now;
        Run(2 * Quiet);
        Assert.InRange(Assert.Single(_moves).Time - well, Quiet, 2 * Quiet);
    }

    [Fact]
    public void Server_restarts_and_elections_postpone_leadership_transfers()
    {
        for (var i = 1; i <= 20; i++)
        {
            Run(Quiet / 2);
            var (leader, epoch) = _leaders["root"];
            _leaders["root"] = (leader, epoch + 1);
            Run(Quiet / 2, seats => [.. seats.Select(s => s with { Incarnation = i })]);
        }

        Assert.Empty(_moves);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Ineffective_leadership_transfers_are_retried_at_increasing_intervals()
    {
        Run(200 * Quiet, obey: false);
        Assert.InRange(_moves.Count, 4, 8);
        Assert.All(_moves, m => Assert.Equal(("audit", 3, 1), (m.Tree, m.From, m.To)));
    }

    [Fact]
    public void Balance_check_ignores_observers_and_participants_of_weight_0()
    {
        var configuration = new QuorumConfiguration(
            Zxid.Zero,
            [
                new Member(new ServerId(1), MemberRole.Observer), new Member(new ServerId(2), MemberRole.Participant, 0), new Member(new ServerId(3), MemberRole.Participant),
                new Member(new ServerId(4), MemberRole.Participant),
            ]);
        Assert.False(LeaderBalancePolicy.IsUneven(configuration, [new ServerId(3), new ServerId(4), new ServerId(3)]));
        Assert.True(LeaderBalancePolicy.IsUneven(configuration, [new ServerId(3), new ServerId(3)]));
    }

    private static List<ReportedReplica> Change(List<ReportedReplica> seats, Func<ReportedReplica, ReportedReplica> change)
    {
        var index = seats.FindIndex(s => s is { Tree: "deeds", Server.Value: 1 });
        return [.. seats[..index], change(seats[index]), .. seats[(index + 1)..]];
    }

    private void Run(long time, Func<List<ReportedReplica>, List<ReportedReplica>?>? see = null, bool obey = true)
    {
        for (var end = _now + time; _now < end; _now += Interval)
        {
            _committed += 10;
            var seats = (from tree in Trees
                         from server in Three.Members
                         select new ReportedReplica(tree, server.Id, new ServerId(_leaders[tree].Leader), new Epoch(_leaders[tree].Epoch), 0, new Zxid(_committed - server.Id.Value))).ToList();
            var moves = _servers.Values.Select(s => s.Evaluate(Three, see is null ? seats : see(seats), _now)).OfType<LeadershipTransfer>().ToList();
            Assert.InRange(moves.Count, 0, 1);
            foreach (var move in moves)
            {
                _moves.Add((_now, move.Tree, move.From.Value, move.To.Value));
                if (obey)
                {
                    _leaders[move.Tree] = (move.To.Value, _leaders[move.Tree].Epoch + 1);
                }
            }
        }
    }
}
