using System.Text;
using GrainKeeper.Contracts.Transactions;

namespace GrainKeeper.Client.Transactions;

/// <summary>The outcome of a transaction: one of three. An unknown outcome does not throw.</summary>
/// <param name="Id">Its id.</param>
public abstract record TransactionOutcome(string Id)
{
    /// <summary>The transaction is committed at every participant, or will be.</summary>
    /// <param name="Id">Its id.</param>
    public sealed record Committed(string Id) : TransactionOutcome(Id);

    /// <summary>The transaction is aborted at every participant: nothing has changed.</summary>
    /// <param name="Id">Its id.</param>
    /// <param name="Votes">The participants that voted No, with their reasons. Empty if none did: a participant did not answer in time, or the coordinator failed before it decided.</param>
    /// <param name="Reason">An explanation for users.</param>
    public sealed record Aborted(string Id, IReadOnlyList<TransactionNo> Votes, string Reason)
        : TransactionOutcome(Id)
    {
        /// <summary>Prints the id and the reason. The list of votes would print only its type.</summary>
        /// <param name="builder">Receives the text.</param>
        protected override bool PrintMembers(StringBuilder builder)
        {
            base.PrintMembers(builder);
            builder.Append(", Reason = ").Append(Reason);
            return true;
        }
    }

    /// <summary>The outcome is not known yet. The transaction will be committed or aborted, consistently at all participants. Query it again by its id, or commit it again with the same ticket.</summary>
    /// <param name="Id">Its id.</param>
    /// <param name="Reason">An explanation for users.</param>
    public sealed record InDoubt(string Id, string Reason) : TransactionOutcome(Id)
    {
        /// <summary>Begins the remedy in a reason. Only the owner of a transaction can follow it.</summary>
        internal const string CommitAgain = ": commit it again";

        /// <summary>Returns it with the remedy for a work, whose repetition would be another transaction.</summary>
        internal InDoubt ForWork() => this with
        {
            Reason = $"{Reason.Split(CommitAgain)[0]}: do not repeat the work before 'gk tx show {Id}' or its data "
                + "show that it has aborted",
        };
    }

    /// <summary>The outcome of a commit that is decided, but not visible where the caller expects it.</summary>
    internal static InDoubt NotApplied(string id, string participants) => new(
        id,
        $"the decision is to commit, but {participants} did not apply it in time{InDoubt.CommitAgain} to wait longer");
}
