using GrainKeeper.Common.Standby;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Standby.Procedures;
using static GrainKeeper.Common.Standby.PairRole;

namespace GrainKeeper.Core.Tests.Standby;

/// <summary>
/// Compares all steps of an operator's command, except for reads. It runs in us; eu is the other side.
/// </summary>
public sealed class PairProcedureTests
{
    private const string Mixed = RefusalCodec.NewerTree;

    private static readonly PairServerView Us = new(1, "us1", IsVoter: true)
    {
        Leads = true, Role = PairRole.Standby, Pair = 7, Name = "us", RemoteName = "eu", NextGeneration = 2,
    };

    private static readonly PairServerView Eu = Us with { Role = Active, Serves = true, Name = "eu", Host = "eu1" };
    private static readonly PairServerView Unpaired = Us with { Role = Alone, Serves = true, Pair = 0 };
    private static readonly PairServerView Silent = new(2, "silent", IsVoter: true) { Problem = "no answer" };

    private readonly List<StandbyCommand?> _sent = [];
    private readonly Dictionary<string, string> _failures = [];
    private PairServerView[]? _own = [Us];
    private PairServerView[]? _other;
    private Action<string> _after = _ => { };

    [Theory]
    [InlineData(true, true, 32)]
    [InlineData(true, false, 0)]
    [InlineData(false, true, 0)]
    public void Pair_begins_in_the_active_ensemble_above_the_epochs_after_the_confirmation(
        bool ownTls, bool otherTls, int sessionKeyBytes)
    {
        (_own, _other) = ([Unpaired with { HasData = true }], [Unpaired with { Lease = 9, HighestEpoch = 3 }]);
        _after = step => _own = step == "Confirm" ? [_own![0] with { HighestEpoch = 4 }] : _own;

        Check(Follow(true, ownTls, otherTls), "Confirm, us1 login, eu1 SetRecord, us1 SetRecord");

        var records = _sent.OfType<StandbyCommand.SetRecord>().Select(command => command.Record!).ToArray();
        Assert.Equal([(Active, false), (PairRole.Standby, true)], records.Select(r => (r.Role, r.NeedsCopy)));
        Assert.All(records, r => Assert.Equal((4, 9, sessionKeyBytes), (r.Base.Value, r.Lease, r.SessionKey.Length)));
    }

    [Fact]
    public void Pair_does_not_begin_unless_all_voters_are_ready()
    {
        var follower = Unpaired with { Id = 2, Leads = false };
        (PairServerView[] Own, PairServerView[] Other, string? Failure)[] cases =
        [
            ([follower], [Unpaired], "us has no leader"),
            ([Unpaired], [follower], "eu has no leader"),
            ([Unpaired], [Unpaired, follower with { HasEqualVotes = false }], "groups, weights or a witness"),
            ([Unpaired, Silent], [Unpaired], "server 2 (silent) must run this version"),
            ([Unpaired], [Unpaired, Silent], "server 2 (silent) must run this version"),
            ([Unpaired, follower with { Serves = false, IsVoter = false }], [Unpaired], "does not serve yet"),
            ([Us], [Unpaired], "belongs to a pair already"),
            ([Unpaired], [Us with { Role = Detached }], "is a detached standby"),
            ([Unpaired with { HasData = true }], [Unpaired], "add --replace"),
            ([Us with { Role = Detached }, Silent with { IsVoter = false }], [Unpaired], null),
        ];

        foreach (var (own, other, failure) in cases)
        {
            (_own, _other) = (own, other);
            Check(Follow(mayReplace: false), failure is null ? "us1 login, eu1 SetRecord, us1 SetRecord" : "", failure);
        }
    }

    [Theory]
    [InlineData("eu1 SetRecord", "", "eu1 SetRecord, eu1 Active to Alone", 0, false)]
    [InlineData("us1 SetRecord", "", "eu1 SetRecord, us1 SetRecord, eu1 Active to Alone", 0, false)]
    [InlineData("eu1 SetRecord", "unreachable", "eu1 SetRecord", 1, true)]
    [InlineData("eu1 SetRecord", "no leader", "eu1 SetRecord", 30, true)]
    [InlineData("eu1 SetRecord", "refuses", "eu1 SetRecord", 30, true)]
    public void Refused_pair_is_undone_where_it_has_begun(
        string refused, string other, string expected, int waits, bool mayWait)
    {
        (_own, _other, _failures[refused]) = ([Unpaired], [Unpaired], "refused");
        _failures[other == "refuses" ? "eu1 Active to Alone" : "nothing"] = "busy";
        _after = step => _other = step != "eu1 SetRecord" ? _other
            : other == "unreachable" ? null
            : [Eu with { Pair = 1, Leads = other != "no leader" }];
        var retries = Enumerable.Repeat(other == "refuses" ? ", eu1 Active to Alone, Wait" : ", Wait", waits);

        var failure = Check(Follow(false), $"us1 login, {expected}{string.Concat(retries)}", "refused");

        Assert.Equal(mayWait, failure!.Contains("One ensemble may now wait", StringComparison.Ordinal));
    }

    [Fact]
    public void Refused_login_ends_a_procedure()
    {
        (_own, _other, _failures["us1 login"]) = ([Unpaired], [Unpaired], "not an administrator");

        Check(Follow(false), "us1 login", "not an administrator");
    }

    [Fact]
    public void Standby_is_detached_before_the_active_ensemble_stops_obeying_its_lease()
    {
        const string Start = "us1 login, Confirm, us1 Active to Alone";
        var (active, standby) =
            (Us with { Role = Active, Serves = true }, Eu with { Role = PairRole.Standby, Serves = false });
        (PairServerView Own, PairServerView? Other, bool Closed, string Steps, string? Failure, string Text)[] cases =
        [
            (active, standby, true,
                "us1 login, eu1 login, Confirm, eu1 Standby to Detached, us1 Active to Alone stated", null, "eu stops"),
            (active, standby with { Role = Detached, Serves = true }, false, $"{Start} stated", null, ""),
            (active with { Lease = 1 }, null, false, $"{Start} stated", null, "no longer obeys the lease"),
            (active with { Serves = false }, null, true, "us1 login", "us does not serve, and may lack writes", ""),
            (active with { Inconsistency = Mixed }, null, false, "us1 login", "add --accept-mixed-trees", ""),
            (Us, Eu with { Serves = false }, true, "us1 login", "eu does not serve, and may lack writes", ""),
            (Us, Eu, true,
                "us1 login, eu1 login, Confirm, us1 Standby to Detached, eu1 Active to Alone stated", null, "us stops"),
            (Us, standby, false, "us1 login, eu1 login, Confirm, us1 Standby to Detached, "
                + "eu1 Standby to Detached stated, us1 CheckTrees, us1 Detached to Alone", null, "two holders"),
            (Us with { Inconsistency = "fuzzy", Lease = 1 }, null, false,
                "us1 login, Confirm, us1 Standby to Detached, us1 CheckTrees, us1 Detached to Alone", null,
                "Warning: fuzzy. Run this command in eu, too: otherwise it "
                + "waits for us after a restart, and when its lease ends"),
            (active with { Serves = false }, Eu with { Pair = 8 }, true,
                "us1 login, Confirm, us1 Active to Detached", null, "us stops"),
            (Unpaired, null, false, "", "this ensemble belongs to no pair", ""),
            (Us with { Role = Migrating }, null, false, "", "this ensemble belongs to no pair", ""),
            (Us with { Leads = false }, null, false, "", "this ensemble has no leader", ""),
        ];

        foreach (var (own, other, closed, steps, failure, text) in cases)
        {
            (_own, _other) = ([own], other is null ? null : [other]);
            var procedure = new DetachProcedure(closed);
            Check(procedure, steps, failure);
            Assert.Contains(text, procedure.Consequence, StringComparison.Ordinal);
        }
    }

    [Theory]
    [InlineData(Active, 7, "", "the role of this ensemble has changed")]
    [InlineData(PairRole.Standby, 8, "", "the role of this ensemble has changed")]
    [InlineData(PairRole.Standby, 7, Mixed, "add --accept-mixed-trees")]
    [InlineData(null, 7, "", "this ensemble has no leader")]
    internal void Standby_that_changes_during_the_confirmation_is_not_detached(
        PairRole? role, long pair, string inconsistency, string failure)
    {
        _after = step => _own = step != "Confirm" ? _own
            : role is { } now ? [Us with { Role = now, Pair = pair, Inconsistency = inconsistency }] : null;

        Check(new DetachProcedure(staysClosed: false), "us1 login, Confirm", failure);
    }

    [Theory]
    [InlineData(false, 4_000, true, "", true)]
    [InlineData(true, 4_000, true, "", false)]
    [InlineData(false, 0, true, "", false)]
    [InlineData(false, 4_000, false, "", false)]
    [InlineData(false, 4_000, true, "fuzzy", false)]
    public void Promotion_waits_for_the_longest_lease_or_needs_the_statement_of_the_operator(
        bool isStated, long leaseWait, bool isLossKnown, string inconsistency, bool usesLease)
    {
        var leader = Us with { LeaseWait = leaseWait, IsLossKnown = isLossKnown, Inconsistency = inconsistency };
        _own = [leader, Us with { Id = 3, Leads = false, LeaseWait = 5_000, NextGeneration = 4 }, Silent];
        var procedure = new PromoteProcedure(9, isStated);

        Check(procedure, $"us1 GiveTicket, us3 GiveTicket, Confirm, {(usesLease ? "Wait, " : "")}"
            + "us3 CheckTrees, us1 CheckTrees, us3 Promote, us1 Promote");

        Assert.Equal(usesLease ? 5_000 : null, procedure.LeaseWait);
        Assert.Equal(new StandbyCommand.Promote(9, 4, !usesLease), _sent[^1]);
    }

    [Fact]
    public void Promotion_needs_a_standby_with_a_leader_whose_partner_is_silent()
    {
        _other = [Eu];
        Check(new PromoteProcedure(9, true), "", "a server of eu answers");
        (_own, _other) = ([Eu], null);
        Check(new PromoteProcedure(9, true), "", "eu is active already");
        _own = [Us with { Role = Detached }];
        Check(new PromoteProcedure(9, true), "", "us belongs to no pair, and its data may be old");
        _own = [Us with { Leads = false }];
        Check(new PromoteProcedure(9, true), string.Join(", ", Enumerable.Repeat("Wait", 60)), "has no leader");
        _own = [Us with { Leads = false, Role = Migrating }];
        Check(new PromoteProcedure(9, true), "", "has no leader");
    }

    [Theory]
    [InlineData("us2 GiveTicket", "busy", "", "a majority of the servers must be ready: busy")]
    [InlineData("us1 GiveTicket", "busy", ", us1 GiveTicket, us2 GiveTicket", "a majority of the servers")]
    [InlineData("Confirm", "fuzzy", ", Confirm", "fuzzy. Nothing has changed: repeat the command")]
    [InlineData("Confirm", Mixed, ", Confirm", "add --accept-mixed-trees")]
    [InlineData("us2 CheckTrees", "busy", ", Confirm, us2 CheckTrees", "cannot be checked: busy. Repeat the command")]
    [InlineData("us2 CheckTrees", RefusalCodec.UnknownRequest,
        ", Confirm, us2 CheckTrees", "is too old to check its trees. Nothing has changed. Upgrade all servers")]
    public void Promotion_needs_the_tickets_of_a_majority_and_the_trees_that_the_operator_has_seen(
        string step, string problem, string later, string? failure)
    {
        (_own, _failures[step]) = ([Us, Us with { Id = 2, Leads = false }], problem);
        _after = done => _own![0] = done == "Confirm" && done == step ? Us with { Inconsistency = problem } : _own[0];

        Check(new PromoteProcedure(9, true), $"us1 GiveTicket, us2 GiveTicket{later}", failure);
    }

    private static FollowProcedure Follow(bool mayReplace, bool ownTls = false, bool otherTls = false) => new(
        new("us", [new(new ServerId(1), "us:1")]) { UsesTls = ownTls },
        new("eu", [new(new ServerId(1), "eu:1")]) { UsesTls = otherTls },
        mayReplace,
        length => new byte[length]);

    private static string Show(PairStep step) => step is not PairStep.Send send ? step.GetType().Name
        : $"{(send.Side == PairSide.Own ? "us" : "eu")}{send.Server} " + (send.Command is StandbyCommand.LeavePair leave
            ? $"{leave.From} to {leave.To}{(leave.IsStated ? " stated" : "")}"
            : send.Command?.GetType().Name ?? "login");

    private string? Check(PairProcedure procedure, string expected, string? failure = null)
    {
        var steps = new List<string>();
        var step = procedure.Next();
        while (step is not PairStep.End)
        {
            if (step is PairStep.Read(var side))
            {
                var servers = side == PairSide.Own ? _own : _other;
                step = procedure.Next(view: servers is null ? null : new PairView([.. servers]));
                continue;
            }

            steps.Add(Show(step));
            _sent.Add((step as PairStep.Send)?.Command);
            _after(steps[^1]);
            step = procedure.Next(step is PairStep.Send ? _failures.GetValueOrDefault(steps[^1]) : null);
        }

        Assert.Equal(expected, string.Join(", ", steps));
        Expect.Refusal(failure, ((PairStep.End)step).Failure);
        return ((PairStep.End)step).Failure;
    }
}
