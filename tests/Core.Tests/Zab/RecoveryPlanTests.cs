using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Zab;

/// <summary>Tests the decisions of <c>gk recover</c>.</summary>
public sealed class RecoveryPlanTests
{
    /// <summary>
    /// Each word is a server. C: complete; S: serves; F: serves another history; D: damaged; V: diverged; E: empty;
    /// L: has set its files aside; U: not loaded; -: down; W: a witness; B: behind it. A digit is the last transaction.
    /// P: has parts of later transactions. O: an observer. X: has stopped for another history. After a recovery, T is
    /// complete, and R serves. Q: a damaged observer.
    /// </summary>
    [Theory]
    [InlineData("C5 C4 -", 0, "from 1:")]
    [InlineData("S5 S5 D9", 0, "from 2:")]
    [InlineData("C5 C4 D9", 0, "from 1:")]
    [InlineData("C5 E -", 0, "from 1, loss: Elect 1, Elect 2")]
    [InlineData("C5 U E", 0, "from 1, loss:")]
    [InlineData("C5 - -", 0, "from 1, loss, obstacle:")]
    [InlineData("C5 D3 D4", 0, "from 1, loss: SetAside 2, SetAside 3")]
    [InlineData("C5 D7 D6", 0, "from 2, loss: Salvage 2")]
    [InlineData("C5 V7 E", 0, "from 1, loss: SetAside 2")]
    [InlineData("E V7 E", 0, "from 2, loss: Salvage 2")]
    [InlineData("C5 D7", 0, "from 1: SetAside 2")]
    [InlineData("C5 C7 E - -", 1, "from 1, loss: SetAside 2")]
    [InlineData("C5 F1 F1", 0, "from 3, choice: SetAside 1")]
    [InlineData("C5 F1 F1", 1, "from 1, loss, choice: SetAside 2, SetAside 3")]
    [InlineData("L L -", 0, "from 2, loss, choice: Elect 1, Elect 2")]
    [InlineData("P5 E E", 0, "from 1, loss, choice: Elect 1, Elect 2, Elect 3")]
    [InlineData("P5 C7 -", 0, "from 2:")]
    [InlineData("C5 - W9", 0, "from 1:")]
    [InlineData("B5 - W9", 0, "from 1, loss: SetAside 3")]
    [InlineData("E - W9", 3, "from 3, loss, obstacle:")]
    [InlineData("C5 E O6", 0, "from 1: SetAside 3")]
    [InlineData("C5 E E Q6", 0, "from 1, loss, choice: SetAside 4")]
    [InlineData("D5 E E Q6", 0, "from 1, loss, choice: Salvage 1")]
    [InlineData("C5 E E Q5", 0, "from 1, loss: SetAside 4")]
    [InlineData("C5 E Q6", 0, "from 1: SetAside 3")]
    [InlineData("S5 S5 T1", 0, "from 2, choice: SetAside 3")]
    [InlineData("X5 R1 R1", 0, "from 3, choice: SetAside 1")]
    [InlineData("X5 R1 R1", 1, "from 1, loss, choice: SetAside 2, SetAside 3")]
    [InlineData("X5 S5 S5", 1, "from 2, choice: SetAside 1")]
    [InlineData("X7 C5 E", 0, "from 2, loss, choice: SetAside 1")]
    [InlineData("X4 C5 E", 2, "from 2, loss, choice: SetAside 1")]
    [InlineData("X5 X5 L", 0, "from 2, choice: Elect 1, Elect 2, Elect 3")]
    [InlineData("D5 D5 T1", 0, "from 3, loss, choice: SetAside 1, SetAside 2")]
    public void Plan_keeps_the_best_copy_and_states_a_possible_loss(string servers, int from, string expected)
    {
        var plan = Plan(servers, from);
        var orders = plan.NextOrders.Select(o => $" {o.Step} {o.Replica.Server}");
        Assert.Equal(
            expected,
            $"from {plan.Source.Server}{(plan.MayLoseWrites ? ", loss" : "")}{(plan.NeedsChoice ? ", choice" : "")}"
                + $"{(plan.Obstacle is null ? "" : ", obstacle")}:{string.Join(',', orders)}");
    }

    [Theory]
    [InlineData("C5 L E - -", true)]
    [InlineData("C5 L E C6 -", true)]
    [InlineData("C5 L E P6 -", false)]
    [InlineData("- L E C4 -", false)]
    [InlineData("C5 L E D2 -", false)]
    public void Consent_covers_only_plans_that_give_up_nothing_more(string later, bool isCovered) =>
        Assert.Equal(isCovered, Plan(later, 0).IsCoveredBy(Plan("C5 D3 E - -", 0)));

    [Theory]
    [InlineData("C5 E E", true)]
    [InlineData("C5 E5 E3", true)]
    [InlineData("C5 E E6", false)]
    [InlineData("C5 E -", false)]
    [InlineData("C5 E D3", false)]
    [InlineData("C5 L E", false)]
    [InlineData("D5 E E", false)]
    public void Servers_count_as_new_only_if_all_run_without_data_of_their_own(string servers, bool areNew)
    {
        var plan = Plan(servers, 0, grows: true);
        Assert.Equal((areNew, areNew), (!plan.MayLoseWrites, plan.Obstacle is null));
    }

    [Theory]
    [InlineData("D5", true)]
    [InlineData("C5 E E", true)]
    [InlineData("C5 D7", false)]
    public void Loss_beside_a_standby_needs_the_operators_choice(string servers, bool needsChoice)
    {
        var replicas = Plan(servers, 0).Replicas.Select(r => (r with { HasStandby = true }).Encode());
        Assert.Equal(needsChoice, RecoveryPlan.For([.. replicas.Select(r => ReplicaSummary.Decode(r))])!.NeedsChoice);
    }

    [Theory]
    [InlineData("C4 C4 C5", false, false, false)]
    [InlineData("D4 C4 C5", true, false, false)]
    [InlineData("- C4 C5", true, false, true)]
    public void Plan_also_needs_a_quorum_of_a_proposed_list(string servers, bool isNeeded, bool loses, bool isBlocked)
    {
        var proposed = new QuorumConfiguration(Zxid.Zero, ZabNetwork.Majority(3).Members.Where(m => m.Id.Value != 2));
        var replicas = Plan(servers, 0).Replicas.Select(r => (r with { Proposed = proposed }).Encode());
        var plan = RecoveryPlan.For([.. replicas.Select(r => ReplicaSummary.Decode(r))])!;
        Assert.Equal((isNeeded, loses, isBlocked), (plan.IsNeeded, plan.MayLoseWrites, plan.Obstacle is not null));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Plans_of_all_combinations_of_three_replicas_are_safe_and_end(bool hasWitness)
    {
        string[] kinds = ["-", "U", "E", "L", "C4", "C5", "S5", "P5", "D3", "D6", "V6", "X5", "F1", "T1", "R1"];
        var plans =
            from first in hasWitness ? [.. kinds, "B4"] : kinds
            from second in kinds
            from third in kinds.Where(k => !hasWitness || k[0] is not ('E' or 'P' or 'V'))
            from named in Enumerable.Range(0, 4)
            let servers = $"{first} {second} {third}"
            select (servers, named, plan: Plan(servers, named, hasWitness: hasWitness));
        HashSet<TreeSituation> seen = [];

        foreach (var (servers, named, plan) in plans.Where(p => p.plan is not null))
        {
            seen.Add(plan.Situation);
            var broken = FindBrokenRule(plan, isNamed: named != 0);
            Assert.True(broken is null, $"{servers}, from {named}: {broken}");
        }

        Assert.Equal(Enum.GetValues<TreeSituation>(), seen.Order());
    }

    [Fact]
    public void Without_identities_only_a_stopped_copy_counts_as_another_history()
    {
        var plan = RecoveryPlan.For([.. Plan("X5 S5 S5", 0).Replicas.Select(r => r with { History = default })])!;

        Assert.Equal([true, false, false], plan.Replicas.Select(plan.IsOfOtherHistory));
    }

    [Theory]
    [InlineData(2u, false)]
    [InlineData(3u, true)]
    public void Server_list_of_another_branch_is_an_obstacle_only_if_it_is_newer(uint version, bool isBlocked)
    {
        var replicas = Plan("S5 S5 T1", 0).Replicas.Select(r => r with
        {
            Configuration = new(TxnText.Z(1, r.Serves ? 2 : version), r.Configuration!.Members),
        });

        var plan = RecoveryPlan.For([.. replicas])!;

        Assert.Equal((3, isBlocked), (Assert.Single(plan.SetAside).Server.Value, plan.Obstacle is not null));
    }

    [Fact]
    public void Stopped_copy_that_is_not_loaded_completes_no_quorum()
    {
        var replicas = Plan("C5 X5 -", 0).Replicas.Select(r => r with { IsLoaded = r.Server.Value == 1 });

        Assert.True(RecoveryPlan.For([.. replicas])!.NeedsConsent);
    }

    private static string? FindBrokenRule(RecoveryPlan plan, bool isNamed)
    {
        var (source, list) = (plan.Source, plan.Source.Configuration!);
        var intact = plan.Replicas.Where(r => !r.Condition.NeedsCopy() && r.IsLoaded).ToList();
        var own = intact.FindAll(r => (r.History, r.Loss) == (source.History, source.Loss));
        var (rivals, hasData) = (intact.Except(own).ToList(), source.LastZxid != Zxid.Zero);
        var kept = own.Except(plan.SetAside).ToList();
        (string Rule, bool IsBroken)[] rules =
        [
            ("the source stays", plan.SetAside.Contains(source)),
            ("histories never mix", hasData && rivals.Except(plan.SetAside).Any()),
            ("the operator chooses a history", rivals.Count > 0 && plan.NextOrders.Count > 0 && !plan.NeedsChoice),
            ("a serving quorum stays", plan.NextOrders.Any(o => o.Replica.Serves) && !plan.NeedsChoice),
            ("a loss is stated", plan.MayLoseWrites != (!plan.IsServed && kept.Count < 2)),
            ("the best copy continues",
                !isNamed && own.Exists(r => r.LastZxid > source.LastZxid && list.CanLead(r.Server)
                    && r.Condition == ReplicaCondition.Complete)),
            ("no order precedes a report", plan.AwaitsReports && plan.NextOrders.Count > 0),
            ("a witness never leads", plan.NextOrders.Count > 0 && !plan.IsServed && !list.CanLead(plan.Leader)),
            ("the orders end", plan is { Obstacle: null, AwaitsReports: false } && !Ends(plan, steps: 2)),
        ];
        return Array.Find(rules, r => r.IsBroken).Rule;
    }

    /// <summary>Carries out the changes of files, until at most an election remains.</summary>
    private static bool Ends(RecoveryPlan plan, int steps)
    {
        var changes = plan.NextOrders.Where(o => o.Step != RecoveryStep.Elect).ToDictionary();
        var after = plan.Replicas.Select(r => !changes.TryGetValue(r, out var step) ? r
            : step == RecoveryStep.Salvage ? r with { Condition = ReplicaCondition.Complete, IsLoaded = true }
            : new(r.Server, ReplicaCondition.HistoryLost) { IsLoaded = true, Configuration = r.Configuration });
        return changes.Count == 0
            ? plan.IsNeeded == plan.NextOrders.Count > 0
            : steps > 0 && Ends(RecoveryPlan.For([.. after], plan.Source.Server)!, steps - 1);
    }

    private static RecoveryPlan Plan(string servers, int from, bool grows = false, bool hasWitness = false)
    {
        var words = servers.Split(' ');
        var list = new QuorumConfiguration(Zxid.Zero, ZabNetwork.Majority(words.Length).Members
            .Select(m => words[m.Id.Value - 1][0] switch
            {
                'O' or 'Q' => new Member(m.Id, MemberRole.Observer),
                var kind when kind == 'W' || (hasWitness && m.Id.Value == 3) => m with { Role = MemberRole.Witness },
                _ => m,
            }));
        var replicas = words.Select((word, i) => new ReplicaSummary(new ServerId(i + 1), ConditionOf(word[0]))
        {
            History = new HistoryId(word.Length == 1 ? 0 : word[0] == 'F' ? 2 : 1),
            CurrentEpoch = word[0] == 'E' ? Epoch.None : EpochOf(word),
            Loss = word[0] is 'T' or 'R' ? new(new(1), EpochOf(word), LossStage.Recorded) : default,
            Clock = 1,
            LastZxid = word.Length == 1 ? Zxid.Zero : Zxid.Of(EpochOf(word), (uint)(word[1] - '0')),
            IsLoaded = word[0] is not ('D' or 'Q' or 'V' or 'U'),
            Serves = word[0] is 'S' or 'F' or 'R',
            IsBehindWitness = word[0] == 'B',
            IsFuzzy = word[0] == 'P',
            Configuration = list,
        });
        return RecoveryPlan.For(
            [.. replicas.Where((_, i) => words[i] != "-").Select(r => ReplicaSummary.Decode(r.Encode()))],
            from == 0 ? null : new ServerId(from),
            grows)!;
    }

    private static Epoch EpochOf(string word) => new(word[0] is 'T' or 'R' ? 9 : word.Length - 1);

    private static ReplicaCondition ConditionOf(char letter) => letter switch
    {
        'D' or 'Q' => ReplicaCondition.Damaged,
        'V' => ReplicaCondition.Diverged,
        'E' => ReplicaCondition.Empty,
        'L' => ReplicaCondition.HistoryLost,
        'X' => ReplicaCondition.Foreign,
        'U' => ReplicaCondition.Unknown,
        _ => ReplicaCondition.Complete,
    };
}
