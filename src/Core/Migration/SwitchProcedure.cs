using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Core.Migration;

/// <summary>
/// Moves all clients to the new servers, as a sequence of steps without I/O. First the new servers join ZooKeeper's
/// ensemble as followers. Then a <c>reconfig</c> replaces ZooKeeper's servers with the new ones. It is ZooKeeper's last
/// transaction, and both ensembles commit it. The host may stop after any step, and must stop if a step fails. A new
/// procedure then continues.
/// </summary>
/// <remarks>
/// ZooKeeper's leader disconnects its clients only when it next checks its followers, at every second ping, so the
/// reconfig is timed to shorten that wait. Sessions continue with a full timeout, and keep ZooKeeper's password. With
/// another one, a client that reconnects right after the switch could reach ZooKeeper's leader, which would report its
/// session as expired.
/// </remarks>
/// <param name="view">The new servers at the start.</param>
/// <param name="isSourceStopped">Whether the operator has stopped ZooKeeper's servers permanently.</param>
/// <param name="timeout">The maximum wait for the new servers at each step, in ms.</param>
internal sealed class SwitchProcedure(MigrationView view, bool isSourceStopped, long timeout)
{
    private const int CommitWait = 5_000;
    private const int Pause = 200;

    private IEnumerator<SwitchStep>? _steps;
    private SwitchStep? _last;
    private SwitchResult _result;
    private long _now;

    /// <summary>The new servers, as they were last read.</summary>
    public MigrationView View { get; private set; } = view;

    /// <summary>Returns the next step. <see cref="SwitchStep.End"/> is the last one.</summary>
    /// <param name="now">Monotonic ms.</param>
    /// <param name="result">The result of the previous step, if it has one.</param>
    public SwitchStep Next(long now, SwitchResult result = default)
    {
        Invariant.That(_last is not SwitchStep.End, "the procedure has ended");
        (_now, _result, View) = (now, result, result.View ?? View);
        _steps ??= Run().GetEnumerator();
        Invariant.That(_steps.MoveNext(), "the procedure has no end");
        return _last = _steps.Current;
    }

    private static bool IsComplete(MigrationView view) => view.HasReached(MigrationStage.Completed);

    /// <summary>Whether each voter has reported the id under which the reconfig must name it.</summary>
    private static bool KnowsVoters(MigrationView view) =>
        view.Servers.All(s => !s.IsVoter || s.Stage > MigrationStage.None);

    /// <summary>Returns the steps. No part is resumed after an end.</summary>
    private IEnumerable<SwitchStep> Run() =>
        IsComplete(View) ? CheckStopped()
        : isSourceStopped ? Finish()
        : !View.Servers.Any(s => s.Stage > MigrationStage.None)
            ? [new SwitchStep.End(
                "the new servers do not follow ZooKeeper: use 'gk migrate follow', and wait until it returns")]
        : View.KnowsCompletion ? Reconfigure()
        : Join().Concat(Reconfigure());

    private IEnumerable<SwitchStep> CheckStopped()
    {
        yield return new SwitchStep.FindServing();
        yield return new SwitchStep.End(_result.Serving is not var (address, last) ? null
            : View.SourceZxid.Epoch.Value - last.Epoch.Value > MigrationRules.EpochsOfMigration / 2
                ? $"the new servers have replaced ZooKeeper, but it serves again with its old data at {address}: "
                    + "stop all its servers at once, because both ensembles serve clients"
            : $"nothing was changed: an earlier move is complete, but ZooKeeper serves at {address}. "
                + "To move again, use 'gk migrate follow' first");
    }

    private IEnumerable<SwitchStep> Finish()
    {
        var last = View.SourceZxid;
        yield return new SwitchStep.Confirm(
            $"the new servers continue after 0x{last.Value:x}, the last transaction that they know. They have all of "
            + "ZooKeeper's transactions only if ZooKeeper had a leader, and no server was behind, before you stopped "
            + "it. All ZooKeeper servers must be stopped, and must never start again with their client ports");
        yield return new SwitchStep.Finish(last);
        yield return new SwitchStep.Await(IsComplete, timeout);
        yield return new SwitchStep.End(
            IsComplete(View) ? null : "the switch is not complete yet: repeat the command; see 'gk migrate status'");
    }

    private IEnumerable<SwitchStep> Join()
    {
        // After an interrupted switch, ZooKeeper may accept no session until the new servers join again.
        var isFollowing = View.HasReached(MigrationStage.Following);
        if (isFollowing)
        {
            yield return new SwitchStep.CheckPermission();
        }

        yield return new SwitchStep.Confirm("all clients move to the new servers, and ZooKeeper's servers stop "
            + "serving. The connect strings of all clients must contain the new servers");
        yield return new SwitchStep.Join();
        yield return new SwitchStep.Await(v => v.HasReached(MigrationStage.Joined), timeout);
        if (View.HasReached(MigrationStage.Joined))
        {
            yield break;
        }

        if (!isFollowing)
        {
            yield return new SwitchStep.FindServing();
            if (_result.Serving is null)
            {
                yield return new SwitchStep.End("the new servers cannot join ZooKeeper, which may still be waiting "
                    + $"for them after an interrupted switch. {View.DescribeRemedy()}");
            }
        }

        yield return new SwitchStep.Abandon($"server {View.ListBefore(MigrationStage.Joined)} could not join "
            + "ZooKeeper's ensemble: its log names the reason");
        yield return Abandoned;
    }

    private IEnumerable<SwitchStep> Reconfigure()
    {
        for (var begun = _now; ;)
        {
            // Every quorum of the servers in the reconfig must overlap every quorum of the new ensemble, so the
            // reconfig must name all voting servers.
            yield return new SwitchStep.Await(v => IsComplete(v) || KnowsVoters(v), timeout);
            if (IsComplete(View) || !KnowsVoters(View))
            {
                yield return new SwitchStep.End(IsComplete(View) ? null : "the switch needs an answer from every "
                    + "voting server. Nothing is lost: start the missing ones, and repeat the command");
            }

            yield return new SwitchStep.Reconfigure([.. View.Servers.Where(s => s.IsVoter).Select(s => s.Id)]);
            if (_result.Error is ErrorCode.Ok or ErrorCode.ConnectionLoss)
            {
                // The answer is often lost, because the leader that sends it stops serving. The new servers know
                // whether the transaction is committed.
                yield return new SwitchStep.Await(IsComplete, CommitWait);
                if (IsComplete(View))
                {
                    yield return new SwitchStep.End(null);
                }
            }
            else if (_result.Error is not (ErrorCode.NewConfigNoQuorum or ErrorCode.ReconfigInProgress))
            {
                yield return new SwitchStep.Abandon($"ZooKeeper refuses the new servers ({_result.Error})");
                yield return Abandoned;
            }

            yield return _now - begun <= timeout ? new SwitchStep.Wait(Pause) : new SwitchStep.End(
                $"the switch is not complete yet: see 'gk migrate status'. {View.DescribeRemedy()}", IsPending: true);
        }
    }

    private static SwitchStep.End Abandoned =>
        new("nothing has changed: ZooKeeper serves, and the new servers follow it");
}

/// <summary>What the host of a <see cref="SwitchProcedure"/> does next.</summary>
internal abstract record SwitchStep
{
    private SwitchStep()
    {
    }

    /// <summary>Read the new servers until a condition holds or the time in ms has passed; return the view.</summary>
    public sealed record Await(Func<MigrationView, bool> Condition, long Milliseconds) : SwitchStep;

    /// <summary>Wait for some time.</summary>
    public sealed record Wait(long Milliseconds) : SwitchStep;

    /// <summary>Show the consequences to the operator. The host stops unless the operator agrees.</summary>
    public sealed record Confirm(string Consequence) : SwitchStep;

    /// <summary>Stop unless ZooKeeper allows the operator to replace its servers.</summary>
    public sealed record CheckPermission : SwitchStep;

    /// <summary>Find a ZooKeeper server that accepts a new session, which proves that ZooKeeper commits.</summary>
    public sealed record FindServing : SwitchStep;

    /// <summary>Ask a new server for the decision <see cref="MigrationRecord.Join"/>.</summary>
    public sealed record Join : SwitchStep;

    /// <summary>Ask a new server for the decision <see cref="MigrationRecord.Complete"/>, after a zxid.</summary>
    public sealed record Finish(Zxid Last) : SwitchStep;

    /// <summary>Report the reason, and ask a new server for <see cref="MigrationRecord.FollowAgain"/>.</summary>
    public sealed record Abandon(string Reason) : SwitchStep;

    /// <summary>Ask ZooKeeper to replace all its servers with the given new ones; return its answer.</summary>
    public sealed record Reconfigure(IReadOnlyList<int> Voters) : SwitchStep;

    /// <summary>The procedure has ended.</summary>
    /// <param name="Failure">The reason and the remedy; null after success.</param>
    /// <param name="IsPending">Whether ZooKeeper may still commit the switch.</param>
    public sealed record End(string? Failure, bool IsPending = false) : SwitchStep;
}

/// <summary>The result of a <see cref="SwitchStep"/>.</summary>
/// <param name="View">The last view of <see cref="SwitchStep.Await"/>.</param>
/// <param name="Error">The answer to <see cref="SwitchStep.Reconfigure"/>; ConnectionLoss if it is unknown.</param>
/// <param name="Serving">The server that <see cref="SwitchStep.FindServing"/> has found, with its last zxid.</param>
internal readonly record struct SwitchResult(
    MigrationView? View = null, ErrorCode Error = ErrorCode.Ok, (string Address, Zxid Last)? Serving = null);
