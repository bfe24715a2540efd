using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Zab;

/// <summary>Tests the decisions of <c>gk recover</c>.</summary>
public sealed class RecoveryPlanTests
{
    /// <summary>
    /// Each word is a server. C: complete; S: serves; F: serves another history; D: damaged; V: diverged; E: empty;
    /// L: has set its files aside; U: not loaded; -: down; W: a witness; B: behind it. A digit is the last transaction.
    /// P: has parts of later transactions.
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
    [InlineData("C5 E -", false)]
    [InlineData("C5 E D3", false)]
    [InlineData("C5 L E", false)]
    [InlineData("D5 E E", false)]
    public void Servers_count_as_new_only_if_all_run_without_a_trace_of_data(string servers, bool areNew)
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

    private static RecoveryPlan Plan(string servers, int from, bool grows = false)
    {
        var words = servers.Split(' ');
        var list = new QuorumConfiguration(Zxid.Zero, ZabNetwork.Majority(words.Length).Members
            .Select(m => words[m.Id.Value - 1][0] == 'W' ? m with { Role = MemberRole.Witness } : m));
        var replicas = words.Select((word, i) => new ReplicaSummary(new ServerId(i + 1), ConditionOf(word[0]))
        {
            History = new HistoryId(word.Length == 1 ? 0 : word[0] == 'F' ? 2 : 1),
            CurrentEpoch = new Epoch(word.Length - 1),
            LastZxid = word.Length == 1 ? Zxid.Zero : Zxid.Of(new Epoch(1), (uint)(word[1] - '0')),
            IsLoaded = word[0] is not ('D' or 'V' or 'U'),
            Serves = word[0] is 'S' or 'F',
            IsBehindWitness = word[0] == 'B',
            IsFuzzy = word[0] == 'P',
            Configuration = list,
        });
        return RecoveryPlan.For(
            [.. replicas.Where((_, i) => words[i] != "-").Select(r => ReplicaSummary.Decode(r.Encode()))],
            from == 0 ? null : new ServerId(from),
            grows)!;
    }

    private static ReplicaCondition ConditionOf(char letter) => letter switch
    {
        'D' => ReplicaCondition.Damaged,
        'V' => ReplicaCondition.Diverged,
        'E' => ReplicaCondition.Empty,
        'L' => ReplicaCondition.HistoryLost,
        'U' => ReplicaCondition.Unknown,
        _ => ReplicaCondition.Complete,
    };
}
