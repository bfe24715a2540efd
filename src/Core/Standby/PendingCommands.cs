using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Standby;

/// <summary>
/// Tracks the administrative commands that a standby or active leader has started, and the <c>StandbyRecord</c> changes that it has proposed. A
/// proposed record that no command waits for has the ticket 0.
/// </summary>
internal sealed class PendingCommands(PairContext pair, ZabPeer peer, Action<ReadOnlyMemory<byte>> propose)
{
    /// <summary>The result of a command whose leader has stepped down.</summary>
    public const string Interrupted =
        "the leadership of the tree has ended: the command may have been carried out or not";

    private const int MaxCommands = 64;

    private readonly List<(long Ticket, Zxid Zxid)> _uncommitted = [];
    private readonly List<(long Ticket, Zxid Zxid)> _uncopied = [];
    private readonly List<(long Ticket, long Round, long Number)> _confirming = [];
    private readonly List<Effect> _completed = [];

    /// <summary>Whether too many commands are in progress.</summary>
    public bool IsFull => _uncommitted.Count + _uncopied.Count + _confirming.Count >= MaxCommands;

    /// <summary>Whether all proposed records are applied and all results are reported.</summary>
    public bool IsIdle => _uncommitted.Count == 0 && _completed.Count == 0;

    /// <summary>Whether a proposed record is not applied yet.</summary>
    public bool HasProposals => _uncommitted.Count > 0;

    /// <summary>Proposes a record, and completes a command when it is applied.</summary>
    public Zxid ProposeRecord(StandbyRecord? record, long ticket)
    {
        var zxid = peer.NextZxid;
        propose(StandbyTranslation.Encode(record, pair.Now.Wall));
        AwaitCommit(ticket, zxid);
        return zxid;
    }

    /// <summary>Completes a command once the given record is applied.</summary>
    public void AwaitCommit(long ticket, Zxid record) => _uncommitted.Add((ticket, record));

    /// <summary>Completes a command once a quorum of the standby has the given record.</summary>
    public void AwaitCopy(long ticket, Zxid record) => _uncopied.Add((ticket, record));

    /// <summary>Completes a command about a switch once a quorum has confirmed the leadership in the given round.</summary>
    public void AwaitConfirmation(long ticket, long round, long number) => _confirming.Add((ticket, round, number));

    /// <summary>Completes the commands that wait for records that the standby has now copied.</summary>
    /// <param name="last">The last transaction that a quorum of the standby has.</param>
    /// <param name="lastLogged">The last transaction of this leader. A command fails unless its record is still the last transaction.</param>
    public void OnCopied(Zxid last, Zxid lastLogged)
    {
        for (; _uncopied.Count > 0 && _uncopied[0].Zxid <= last; _uncopied.RemoveAt(0))
        {
            Complete(_uncopied[0].Ticket, _uncopied[0].Zxid == lastLogged ? null : "the tree was opened again");
        }
    }

    /// <summary>Completes the commands whose records are applied, or for which this leader is confirmed.</summary>
    /// <param name="last">The last applied transaction.</param>
    /// <param name="findProblem">Returns why the command about a switch fails; null if it succeeds.</param>
    public void Continue(Zxid last, Func<long, string?> findProblem)
    {
        for (; _uncommitted.Count > 0 && _uncommitted[0].Zxid <= last; _uncommitted.RemoveAt(0))
        {
            Complete(_uncommitted[0].Ticket, null);
        }

        if (_confirming.Count > 0)
        {
            peer.BeginConfirmation(pair.Effects);
        }

        for (; _confirming.Count > 0 && _confirming[0].Round <= peer.ConfirmedRound; _confirming.RemoveAt(0))
        {
            Complete(_confirming[0].Ticket, findProblem(_confirming[0].Number));
        }
    }

    /// <summary>Reports the result of a command.</summary>
    /// <param name="ticket">The command.</param>
    /// <param name="problem">Why the command was not executed; null if it succeeded.</param>
    public void Complete(long ticket, string? problem)
    {
        if (ticket != 0)
        {
            _completed.Add(new ReplicaEffect.StandbyCommandCompleted(ticket, problem));
        }
    }

    /// <summary>Fails all pending commands, because the leadership has ended.</summary>
    public void End()
    {
        foreach (var ticket in _uncommitted.Select(u => u.Ticket).Concat(_confirming.Select(c => c.Ticket))
            .Concat(_uncopied.Select(u => u.Ticket)))
        {
            Complete(ticket, Interrupted);
        }

        _uncommitted.Clear();
        _uncopied.Clear();
        _confirming.Clear();
    }

    /// <summary>Appends the results of completed commands to the effects.</summary>
    public void Flush(List<Effect> effects)
    {
        effects.AddRange(_completed);
        _completed.Clear();
    }
}

/// <summary>The result of a <see cref="StandbyCommand"/> in the step that receives it.</summary>
internal readonly record struct CommandResult
{
    /// <summary>The command was carried out.</summary>
    public static CommandResult Done => default;

    /// <summary>The command completes in a later step.</summary>
    public static CommandResult Pending => new() { IsPending = true };

    public bool IsPending { get; private init; }

    /// <summary>Why the command was refused, with the remedy; otherwise null.</summary>
    public string? Refusal { get; private init; }

    /// <summary>The command has changed nothing.</summary>
    public static CommandResult Refused(string text) => new() { Refusal = text };
}
