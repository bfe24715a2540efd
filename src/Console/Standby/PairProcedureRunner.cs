using System.Buffers;
using GrainKeeper.Client.Administration;
using GrainKeeper.Client.Errors;
using GrainKeeper.Common.Standby;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Standby.Procedures;

namespace GrainKeeper.Console.Standby;

/// <summary>Carries out the steps of a <see cref="PairProcedure"/> on real servers.</summary>
/// <param name="own">The ensemble of the command line.</param>
/// <param name="other">The other ensemble.</param>
internal sealed class PairProcedureRunner(StandbyConnection own, StandbyConnection other)
{
    /// <summary>Runs a procedure.</summary>
    /// <returns>False if the operator has declined.</returns>
    /// <exception cref="GrainKeeperException">The procedure has failed.</exception>
    internal async Task<bool> RunAsync(PairProcedure procedure, Func<Task<bool>> confirm, CancellationToken token)
    {
        GrainKeeperException? last = null;
        var step = procedure.Next();
        while (step is not PairStep.End)
        {
            if (step is PairStep.Confirm && !await confirm())
            {
                return false;
            }

            try
            {
                step = procedure.Next(null, await RunAsync(step, procedure.IsChanging ? default : token));
            }
            catch (GrainKeeperException e)
            {
                last = e;
                step = procedure.Next(e.Message, e is ConnectionLossException ? null : new PairView([]));
            }
        }

        if (step is PairStep.End { Failure: { } failure })
        {
            throw failure == last?.Message ? last : new GrainKeeperException(ErrorCode.SystemError, failure);
        }

        return true;
    }

    private async Task<PairView?> RunAsync(PairStep step, CancellationToken token)
    {
        switch (step)
        {
            case PairStep.Read read:
                await Of(read.Side).RefreshAsync(token);
                return new PairView([.. Of(read.Side).Servers.Select(ViewOf)]);
            case PairStep.Send send:
                await Of(send.Side).SendAsync(send.Server, RequestOf(send.Command), token);
                return null;
            case PairStep.Wait wait:
                await Task.Delay(TimeSpan.FromMilliseconds(wait.Milliseconds), token);
                return null;
            default:
                return null;
        }
    }

    private StandbyConnection Of(PairSide side) => side == PairSide.Own ? own : other;

    /// <exception cref="GrainKeeperException">The server is too old.</exception>
    internal static PairServerView ViewOf(ServerStandbyReport server)
    {
        var view = new PairServerView(server.Server.Id, server.Server.Host, !server.Server.Observer);
        if (server.Report is not { } report)
        {
            return view with { Problem = server.Problem };
        }

        if (report.Role == PairRole.Unknown)
        {
            throw new GrainKeeperException(
                ErrorCode.Unimplemented, $"server {view.Id} ({view.Host}) runs version 0.3.0: upgrade it first");
        }

        return view with
        {
            Leads = report.Leads,
            Serves = report.Serves,
            Role = report.Role,
            Pair = report.Pair,
            Name = report.Name,
            RemoteName = report.RemoteName,
            HasEqualVotes = report.HasEqualVotes,
            HasData = report.HasData || report.Sessions > 0,
            HighestEpoch = report.HighestEpoch,
            NextGeneration = report.NextGeneration,
            Lease = report.Lease,
            LeaseWait = report.LeaseWait,
            IsLossKnown = report is { IsActive: false, CompleteUntil: not 0, LastContact: not 0 },
            Inconsistency = report.Inconsistency,
        };
    }

    private static StandbyRequest RequestOf(StandbyCommand? command) => command switch
    {
        null => new() { Action = StandbyAction.Authorize },
        StandbyCommand.SetRecord set =>
            new() { Action = StandbyAction.SetRecord, Record = set.Record is null ? [] : Encode(set.Record) },
        StandbyCommand.LeavePair leave => new()
        {
            Action = StandbyAction.LeavePair,
            Number = leave.Pair,
            From = leave.From,
            To = leave.To,
            IsStated = leave.IsStated,
            Generation = leave.UnknownPromotions,
        },
        StandbyCommand.GiveTicket give => new() { Action = StandbyAction.GiveTicket, Number = give.Number },
        StandbyCommand.CheckTrees check => new() { Action = StandbyAction.HoldCopies, Number = check.Number },
        StandbyCommand.AcceptTrees => new() { Action = StandbyAction.AcceptTrees },
        StandbyCommand.Promote promote => new()
        {
            Action = promote.IsStated ? StandbyAction.Promote : StandbyAction.PromoteAfterLease,
            Number = promote.Number,
            Generation = promote.Generation,
        },
        _ => throw new ArgumentException($"only servers send {command.GetType().Name}", nameof(command)),
    };

    private static byte[] Encode(StandbyRecord record)
    {
        var bytes = new ArrayBufferWriter<byte>();
        StandbyRecord.Encode(bytes, record);
        return bytes.WrittenSpan.ToArray();
    }
}
