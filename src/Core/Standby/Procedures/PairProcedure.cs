using GrainKeeper.Common;
using GrainKeeper.Common.Standby;

namespace GrainKeeper.Core.Standby.Procedures;

/// <summary>
/// An operator's command that changes several servers, as a sequence of steps without I/O. Its host carries out each
/// step, and passes the result to <see cref="Next"/>. The host may stop after any step: that never lets both ensembles
/// serve.
/// </summary>
internal abstract class PairProcedure
{
    private const string Unchanged = "Nothing has changed. Let this ensemble finish its copy; "
        + "if the other one is lost permanently, add --accept-mixed-trees";

    private const int CheckAttempts = 10;
    private const int CheckPause = 1_000;

    private IEnumerator<PairStep>? _steps;
    private PairStep? _last;
    private RefusalKind? _refusal;

    /// <summary>Whether an interruption would leave work for the operator. Hosts ignore cancellation then.</summary>
    public bool IsChanging { get; private protected set; }

    /// <summary>The ensemble in which the operator runs the command, as it was last read.</summary>
    private protected PairView Own { get; private set; } = PairView.Unreachable;

    /// <summary>The other ensemble, as it was last read.</summary>
    private protected PairView Other { get; private set; } = PairView.Unreachable;

    /// <summary>Whether the operator accepts that trees with <see cref="MixedHistories"/> begin to serve.</summary>
    public bool AcceptsMixedHistories { get; init; }

    /// <inheritdoc cref="StandbyCommand.LeavePair.UnknownPromotions"/>
    public int UnknownPromotions { get; init; } = StandbyCommand.LeavePair.UsualPromotions;

    /// <summary>Why the last step failed; null if it succeeded.</summary>
    private protected string? Problem { get; private set; }

    /// <summary>Returns the next step. <see cref="PairStep.End"/> is the last one.</summary>
    /// <param name="problem">Why the previous step failed; null if it succeeded, and in the first call.</param>
    /// <param name="view">The result of <see cref="PairStep.Read"/>; null if no server answers.</param>
    public PairStep Next(string? problem = null, PairView? view = null)
    {
        Invariant.That(_last is not PairStep.End, "the procedure has ended");
        (Problem, _refusal) = (problem, RefusalCodec.ReadReport(problem));
        if (_last is PairStep.Read read)
        {
            view ??= PairView.Unreachable;
            (Own, Other) = read.Side == PairSide.Own ? (view, Other) : (Own, view);
        }

        _steps ??= Run().GetEnumerator();
        return _last = _last is PairStep.Send { IsRequired: true } && problem is not null ? new PairStep.End(problem)
            : _steps.MoveNext() ? _steps.Current
            : new PairStep.End(null);
    }

    /// <summary>Returns the steps. It is not resumed after an end, or after a required request has failed.</summary>
    private protected abstract IEnumerable<PairStep> Run();

    private protected PairView ViewOf(PairSide side) => side == PairSide.Own ? Own : Other;

    private protected PairStep.Send ToLeader(PairSide side, StandbyCommand? command) =>
        new(side, ViewOf(side).Leader!.Id, command);

    /// <summary>Makes an ensemble leave its pair, unless its role has changed since it was read.</summary>
    private protected PairStep.Send Leave(PairSide side, PairRole to, PairRole? from = null, bool isStated = false)
    {
        var leader = ViewOf(side).Leader!;
        return ToLeader(side, new StandbyCommand.LeavePair(leader.Pair, from ?? leader.Role, to, isStated)
        {
            UnknownPromotions = UnknownPromotions,
        });
    }

    /// <summary>
    /// Returns why this ensemble must not begin to serve with its trees; null if it may. Each server compares its own
    /// replicas, so this needs no leaders in the other trees.
    /// </summary>
    private protected string? FindMixedHistories() => AcceptsMixedHistories
        || Own.Servers.FirstOrDefault(s => s.HasMixedHistories) is not { } server ? null
        : $"{server.Inconsistency}. {Unchanged}";

    /// <summary>
    /// Requires the <see cref="TreeCheck"/> of servers of this ensemble, and ends the procedure if their trees must not
    /// serve.
    /// </summary>
    /// <param name="servers">The servers. Those that do not answer or know no pair are skipped.</param>
    /// <param name="number">The number of the promotion; 0 for none.</param>
    /// <param name="change">What the command has changed so far; null if nothing.</param>
    private protected IEnumerable<PairStep> CheckTrees(
        IEnumerable<PairServerView> servers, long number, string? change = null)
    {
        var remedy = change is null ? Unchanged : $"{change}. To serve these trees, add --accept-mixed-trees";
        foreach (var server in servers.Where(s => !AcceptsMixedHistories && s is { Problem: null, Pair: not 0 }))
        {
            var check = new PairStep.Send(PairSide.Own, server.Id, new StandbyCommand.CheckTrees(number), false);
            yield return check;
            if (_refusal == RefusalKind.UnknownRequest)
            {
                yield return new PairStep.End($"server {server.Id} ({server.Host}) is too old to check its trees. "
                    + $"{change ?? "Nothing has changed"}. Upgrade all servers of both ensembles");
            }

            // A detachment ends a full copy, after which that tree may have to elect a leader.
            for (var i = 1; i < CheckAttempts && number == 0 && Failed() && !IsMixed(); i++)
            {
                yield return new PairStep.Wait(CheckPause);
                yield return check;
            }

            // A tree without a leader copies nothing. If all servers answer, their own checks cover all its replicas.
            var isCovered = number == 0 && _refusal == RefusalKind.NoLeader
                && Own.Servers.All(s => s is { Problem: null, Pair: not 0 });
            if (Failed() && !isCovered)
            {
                yield return new PairStep.End(IsMixed() ? $"{Problem}. {remedy}"
                    : $"the trees of server {server.Id} cannot be checked: {Problem}. "
                        + (change is null ? string.Empty : $"{change}. ")
                        + "Repeat the command. If it fails again, stop that server first, or add --accept-mixed-trees");
            }
        }

        bool Failed() => _refusal is not null;
        bool IsMixed() => _refusal is RefusalKind.MixedHistories or RefusalKind.NewerTree;
    }

    /// <summary>Returns why a command for a member of a pair cannot run in this ensemble; null if it can.</summary>
    private protected string? FindMissingPair() => Own.Leader switch
    {
        null => Problem ?? "this ensemble has no leader: check 'gk status'",
        { Role: PairRole.Alone or PairRole.Migrating } => "this ensemble belongs to no pair",
        _ => null,
    };
}

/// <summary>One of the two ensembles in a procedure.</summary>
internal enum PairSide
{
    /// <summary>The ensemble in which the operator runs the command.</summary>
    Own,

    /// <summary>The other ensemble.</summary>
    Other,
}

/// <summary>What the host of a <see cref="PairProcedure"/> does next.</summary>
internal abstract record PairStep
{
    private PairStep()
    {
    }

    /// <summary>Read the state of all servers of an ensemble.</summary>
    public sealed record Read(PairSide Side) : PairStep;

    /// <summary>Send a command to the root tree's replica on a server.</summary>
    /// <param name="Side">The ensemble.</param>
    /// <param name="Server">The server.</param>
    /// <param name="Command">The command; null only checks the administrator's credentials.</param>
    /// <param name="IsRequired">Whether a failure ends the procedure.</param>
    public sealed record Send(PairSide Side, int Server, StandbyCommand? Command, bool IsRequired = true) : PairStep;

    /// <summary>Wait for some time.</summary>
    public sealed record Wait(long Milliseconds) : PairStep;

    /// <summary>Show the consequences to the operator. The host stops unless the operator agrees.</summary>
    public sealed record Confirm : PairStep;

    /// <summary>The procedure has ended.</summary>
    /// <param name="Failure">The reason and the remedy; null after success.</param>
    public sealed record End(string? Failure) : PairStep;
}
