using System.Globalization;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Console.Commands.Tx;

/// <summary>Formats outcomes and times.</summary>
internal static class TxOutput
{
    internal static int ExitCodeOf(TransactionOutcome outcome) => outcome switch
    {
        TransactionOutcome.Committed => ExitCode.Ok,
        TransactionOutcome.Aborted => ExitCode.Aborted,
        _ => ExitCode.InDoubt,
    };

    internal static string NameOf(TransactionOutcome? outcome) => outcome switch
    {
        TransactionOutcome.Committed => "committed",
        TransactionOutcome.Aborted => "aborted",
        TransactionOutcome.InDoubt => "in doubt",
        _ => "unknown",
    };

    internal static string NameOf(CommitProtocol? protocol) => protocol switch
    {
        CommitProtocol.TwoPhase => "2pc",
        CommitProtocol.ThreePhase => "3pc",
        CommitProtocol.PaxosCommit => "paxos",
        _ => "-",
    };

    internal static string Time(long milliseconds) => DateTimeOffset.FromUnixTimeMilliseconds(milliseconds).ToString("HH:mm:ss.fff", CultureInfo.InvariantCulture);

    internal static string Date(DateTimeOffset time) => time.UtcDateTime.ToString("yyyy-MM-dd HH:mm:ss", CultureInfo.InvariantCulture);

    /// <summary>Formats an elapsed time with its two largest units.</summary>
    internal static string Age(long milliseconds) => TimeSpan.FromMilliseconds(milliseconds) switch
    {
        { TotalDays: >= 1 } age => string.Create(CultureInfo.InvariantCulture, $"{age.Days} d {age.Hours} h"),
        { TotalHours: >= 1 } age => string.Create(CultureInfo.InvariantCulture, $"{age.Hours} h {age.Minutes} min"),
        { TotalMinutes: >= 1 } age => string.Create(CultureInfo.InvariantCulture, $"{age.Minutes} min {age.Seconds} s"),
        var age => string.Create(CultureInfo.InvariantCulture, $"{(int)age.TotalSeconds} s"),
    };

    /// <summary>Formats an outcome, with one line for each No vote.</summary>
    internal static IEnumerable<string> Lines(TransactionOutcome outcome)
    {
        yield return $"{outcome.Id} {NameOf(outcome)}";
        switch (outcome)
        {
            case TransactionOutcome.Aborted { Votes: { Count: > 0 } votes }:
                foreach (var vote in votes)
                {
                    var reason = GrainKeeperException.WithAclRemedy(vote.Reason);
                    yield return $"  {vote.Participant} voted No{(reason.Length > 0 ? $": {reason}" : string.Empty)}";
                }

                break;
            case TransactionOutcome.Aborted { Reason.Length: > 0 } aborted:
                yield return $"  {aborted.Reason}";
                break;
            case TransactionOutcome.InDoubt { Reason.Length: > 0 } doubt:
                yield return $"  {doubt.Reason}";
                break;
            default:
                break;
        }
    }

    /// <summary>Returns an outcome for JSON.</summary>
    internal static object Object(TransactionOutcome outcome, TransactionTicket? ticket = null) => new
    {
        id = outcome.Id,
        outcome = NameOf(outcome).Replace(" ", string.Empty, StringComparison.Ordinal),
        reason = outcome switch
        {
            TransactionOutcome.Aborted a => a.Reason,
            TransactionOutcome.InDoubt d => d.Reason,
            _ => null,
        },
        votes = (outcome as TransactionOutcome.Aborted)?.Votes
            .Select(v => new { participant = v.Participant, reason = v.Reason, cause = v.Cause.ToString() }),
        ticket = ticket?.ToString(),
        until = ticket?.Until,
    };
}
