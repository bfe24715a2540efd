using System.Runtime.CompilerServices;
using Orleans.Transactions;

namespace GrainKeeper.Orleans.Enlistment;

/// <summary>
/// Tells the caller of a joined call how it has read a state. It travels as a further participant, because Orleans
/// returns nothing else through nested calls.
/// </summary>
/// <param name="State">The state.</param>
/// <param name="IsExclusive">Whether the read has locked it exclusively, or has seen its transaction's update.</param>
/// <param name="Version">See <see cref="VersionOf"/>.</param>
internal sealed record ReadReport(ParticipantId State, bool IsExclusive, string Version)
{
    private const string Mark = "\0grainkeeper-read";
    private const string Exclusive = "exclusive";
    private static readonly ConditionalWeakTable<object, string> Versions = [];

    /// <summary>Names the object that a read sees. Readers share it, and Orleans copies it for each writer.</summary>
    public static string VersionOf(object value) => Versions.GetValue(value, _ => $"{Guid.NewGuid():N}");

    /// <summary>Removes all reports from the participants of a call that has returned.</summary>
    public static List<ReadReport> TakeFrom(TransactionInfo call)
    {
        List<ReadReport> reports = [];
        foreach (var participant in call.Participants.Keys.ToList())
        {
            if (participant.Name.Split('\n', 4) is [Mark, var mode, var version, var name])
            {
                call.Participants.Remove(participant);
                reports.Add(new(new(name, participant.Reference, default), mode == Exclusive, version));
            }
        }

        return reports;
    }

    public void AddTo(TransactionInfo call)
    {
        var name = $"{Mark}\n{(IsExclusive ? Exclusive : null)}\n{Version}\n{State.Name}";
        call.Participants[new(name, State.Reference, default)] = default;
    }
}
