using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Servers;
using GrainKeeper.Common.Standby;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Core.Inspection;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Silo.Admin.Dashboard;

namespace GrainKeeper.Endpoint.Tests.Administration;

/// <summary>Tests the summary for operators: the health of the ensemble, its problems and their remedies.</summary>
public sealed class EnsembleDiagnosticsTests
{
    [Fact]
    public void Healthy_ensemble_reports_leader_and_no_findings() =>
        Assert.Equal("Server 2 leads. 3 of 3 servers serve.", Report(3, Serving(1), Serving(2), Serving(3)));

    [Fact]
    public void Summary_of_standalone_server_mentions_no_leader() =>
        Assert.Equal("Server 2 serves as a standalone server.", Evaluate([Serving(2)], Voters(2, 2), 0).Summary);

    [Fact]
    public void Lost_quorum_finding_names_missing_servers_and_which_to_start() => Assert.Equal(
        """
        No leader: 1 of 3 voting servers are available.
        Down: Servers 2 and 3 do not respond, and the others are not a majority. Writes are not possible until a majority runs; no data is lost, and no session expires.
        → Start server 2 or 3, or repair its network connection.
        """,
        Report(3, Looking(1), Away(2), Away(3)));

    [Fact]
    public void Lost_quorum_remedy_asks_for_several_servers_when_one_is_not_enough() => Assert.Equal(
        """
        No leader: 1 of 5 voting servers are available.
        Down: Servers 2, 3, 4 and 5 do not respond, and the others are not a majority. Writes are not possible until a majority runs; no data is lost, and no session expires.
        → Start more of them until a majority runs.
        """,
        Report(5, Looking(1), Away(2), Away(3), Away(4), Away(5)));

    [Fact]
    public void Election_finding_changes_from_transient_to_down_when_it_lasts_too_long()
    {
        ObservedServer[] servers = [Looking(1), Looking(2), Away(3)];
        var passing = Assert.Single(Evaluate(servers, Voters(1, 3), leaderlessFor: 900).Findings);
        Assert.Equal(new Finding(HealthLevel.Passing, "The servers are electing a leader.", "No action is needed: an election takes about a second."), passing);
        var lasting = Assert.Single(Evaluate(servers, Voters(1, 3), leaderlessFor: 60_000).Findings);
        Assert.Equal((HealthLevel.Down, "Enough servers are available, but there has been no leader for 60 s."), (lasting.Condition, lasting.What));
    }

    [Fact]
    public void Missing_server_finding_states_whether_quorum_survives_another_failure()
    {
        Assert.Equal(
            """
            Server 2 leads. 2 of 3 servers serve.
            Weakened: Server 3 does not respond. The others continue to serve, but lose their quorum if one more fails.
            → Start it, or repair its network. The end of its log states why it stopped.
            """,
            Report(3, Serving(1), Serving(2), Away(3)));
        Assert.Equal(
            """
            Server 2 leads. 4 of 5 servers serve.
            Weakened: Server 5 does not respond. The others continue to serve.
            → It runs but hangs: check its processor, memory and disk.
            """,
            Report(5, Serving(1), Serving(2), Serving(3), Serving(4), Serving(5) with { Age = 20_000 }));
    }

    [Fact]
    public void Finding_asks_to_start_no_server_while_all_run()
    {
        var unable = Looking(2) with { Status = Looking(2).Status! with { LeadershipObstacle = "run 'gk init'" } };

        Assert.Equal(
            """
            No leader yet: the election is in progress.
            Down: Enough servers are available, but server 2 cannot lead: run 'gk init'.
            → All voting servers run, but writes are not possible: see docs/use/recovery.md.
            """,
            Report(3, Looking(1), unable, Looking(3)));
    }

    [Fact]
    public void Finding_names_the_server_to_start_when_the_witness_has_dropped_what_the_others_lack()
    {
        var unable = Looking(2);
        Assert.Equal(
            """
            No leader yet: the election is in progress.
            Down: Enough servers are available, but server 2 cannot lead: witness 3 has dropped transactions.
            → Start the server that led last. Until then writes are not possible.
            """,
            Report(3, Away(1), unable with { Status = unable.Status! with { LeadershipObstacle = "witness 3 has dropped transactions" } }, Looking(3)));

        var leader = Serving(2);
        Assert.Equal(
            """
            Server 2 leads. 3 of 3 servers serve.
            Weakened: If server 2 fails, no other server can lead: they lack transactions that the witness no longer has.
            → Start the servers that are down, and wait until one has caught up. If none does, check their disks and the connections to the leader.
            """,
            Report(3, Serving(1), leader with { Status = leader.Status! with { IsIrreplaceable = true } }, Serving(3)));
    }

    [Fact]
    public void Findings_are_ordered_by_severity() => Assert.Equal(
        """
        Server 2 leads. 3 of 5 servers serve.
        Weakened: Server 1 is 20000 transactions behind.
        → Check its disk and its processor: it processes transactions more slowly than the others write them.
        Weakened: The data of server 5 is damaged: byte 7 is wrong
        → It is restored from the other servers automatically while a majority of them serves. Check the server's disk.
        Passing: Server 4 does not serve yet: it is catching up.
        → No action is needed: it synchronizes with the leader.
        """,
        Report(
            5,
            new ObservedServer(new ServerId(1), FakeServerQueries.StatusOf(1, leader: 2, committed: 0x100000005), 0, null),
            new ObservedServer(new ServerId(2), FakeServerQueries.StatusOf(2, leader: 2, committed: 0x100000005 + 20_000), 0, null),
            new ObservedServer(new ServerId(3), FakeServerQueries.StatusOf(3, leader: 2, committed: 0x100000005 + 19_999), 0, null),
            new ObservedServer(new ServerId(4), FakeServerQueries.StatusOf(4, leader: 2) with { Phase = ServerPhase.Synchronization }, 0, null),
            new ObservedServer(new ServerId(5), FakeServerQueries.StatusOf(5, leader: null, damage: "byte 7 is wrong"), 0, null)));

    [Fact]
    public void Pair_of_ensembles_is_part_of_the_summary_and_its_problems_have_remedies()
    {
        var standby = new StandbyReport { Name = "us", RemoteName = "eu", ContactAge = 90, Delay = 120 };
        Assert.Equal((" us is the standby of eu, 0.1 s behind.", null), EnsembleDiagnostics.EvaluateStandby(standby));
        var (_, alone) = EnsembleDiagnostics.EvaluateStandby(standby with { ContactAge = 60_000 });
        Assert.Equal((HealthLevel.Weakened, "us has no contact with eu: it does not answer."), (alone!.Condition, alone.What));

        var active = new StandbyReport { Name = "eu", RemoteName = "us", IsActive = true, Serves = true, IsStandbyConnected = true };
        Assert.Equal((" us is its standby.", null), EnsembleDiagnostics.EvaluateStandby(active));
        Assert.Equal(HealthLevel.Weakened, EnsembleDiagnostics.EvaluateStandby(active with { IsStandbyConnected = false }).Finding!.Condition);
        Assert.Equal(HealthLevel.Down, EnsembleDiagnostics.EvaluateStandby(active with { Serves = false }).Finding!.Condition);
    }

    [Theory]
    [InlineData(false, 5L)]
    [InlineData(true, null)]
    public void Dashboard_shows_a_number_of_nodes_except_for_a_witness(bool isWitness, long? shown)
    {
        var server = Serving(3) with { Status = Serving(3).Status! with { IsWitness = isWitness, Nodes = 5 } };
        Assert.Equal(shown, ServerView.Of(server, new ServerEntry(server.Id, "localhost", 11_111, 30_000), clientPort: null, leader: null).Nodes);
    }

    [Theory]
    [InlineData(false, 0, true)]
    [InlineData(true, 1_000, false)]
    [InlineData(true, 20_000, true)]
    public void Two_leaders_are_a_failure_unless_old_samples_explain_them(bool isSampled, long time, bool isFailure)
    {
        var second = Serving(3) with { Status = FakeServerQueries.StatusOf(3, leader: 3) };
        var root = new ObservedTree("root", [Serving(1), Serving(2), Serving(3)]);
        var orders = new ObservedTree("orders", [Serving(1), Serving(2), second], time, isSampled);
        Assert.Equal(
            isFailure ? ["Down True Tree orders has several leaders: servers 2 and 3."] : [],
            EnsembleDiagnostics.Diagnose([root, orders], Voters(1, 3)).Findings
                .Select(f => $"{f.Condition} {f.IsFailure} {f.What}"));
    }

    [Theory]
    [InlineData(2, 4_999, false)]
    [InlineData(2, 5_000, true)]
    [InlineData(1, 0, true)]
    public void Dashboard_reports_two_leaders_unless_one_has_just_been_replaced(int epoch, long time, bool isFailure)
    {
        var second = FakeServerQueries.StatusOf(3, leader: 3) with { CurrentEpoch = epoch };
        ObservedServer[] servers = [Serving(1), Serving(2), Serving(3) with { Status = second }];
        var filter = new ReplacedLeaderFilter();
        filter.Apply(servers, 70_000);

        var root = new ObservedTree("root", filter.Apply(servers, 70_000 + time));

        var (condition, what, _) = Assert.Single(EnsembleDiagnostics.Diagnose([root], Voters(1, 3)).Findings);
        Assert.StartsWith(
            isFailure ? "Down: Tree root has several leaders" : "Weakened: Server 2 does not respond",
            $"{condition}: {what}",
            StringComparison.Ordinal);
    }

    [Fact]
    public void Problem_of_several_servers_is_reported_once()
    {
        ServerProblem plaintext = new("Security", "plaintext", "Set TLS");
        ObservedServer[] servers =
        [
            With(1, plaintext, new("DiskSpace", "full", "Free some")),
            With(2, plaintext, new("OfLaterVersion", "hot", "Cool it")),
        ];

        Assert.Equal(
            ["Server 1, 2: plaintext. Set TLS.", "Server 1: full. Free some.", "Server 2: hot. Cool it."],
            Evaluate(servers, Voters(1, 2), 0).Findings.Select(f => $"{f.What} {f.Remedy}"));

        static ObservedServer With(int id, params ServerProblem[] problems) =>
            Serving(id) with { Status = Serving(id).Status! with { EncodedProblems = ServerProblem.Encode(problems) } };
    }

    private static (string Summary, IReadOnlyList<Finding> Findings) Evaluate(
        ObservedServer[] servers, QuorumConfiguration quorum, long leaderlessFor) =>
        EnsembleDiagnostics.Diagnose([new("root", servers, leaderlessFor)], quorum);

    private static ObservedServer Serving(int server) => new(new ServerId(server), FakeServerQueries.StatusOf(server, leader: 2), 5, null);

    private static ObservedServer Looking(int server) => new(new ServerId(server), FakeServerQueries.StatusOf(server, leader: null), 5, null);

    private static ObservedServer Away(int server) => new(new ServerId(server), null, 5_000, 5_000);

    private static QuorumConfiguration Voters(int first, int last) => new(Zxid.Zero, Enumerable.Range(first, last - first + 1).Select(n => new Member(new ServerId(n), MemberRole.Participant)));

    private static string Report(int voters, params ObservedServer[] servers)
    {
        var (summary, findings) = Evaluate(servers, Voters(1, voters), leaderlessFor: 0);
        return string.Join('\n', findings.Select(f => $"{f.Condition}: {f.What}\n→ {f.Remedy}").Prepend(summary));
    }
}
