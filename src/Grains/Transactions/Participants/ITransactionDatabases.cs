using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Core.Requests;

namespace GrainKeeper.Grains.Transactions.Participants;

/// <summary>The databases that take part in transactions.</summary>
internal interface ITransactionDatabases : IParticipantResourceResolver
{
    /// <summary>Returns the log tree of a database: the tree's leader drives the database. Null if the participant is not a database.</summary>
    string? LogTreeOf(ParticipantId participant);

    /// <summary>Returns why a client may not use a database; null if it may, or if the participant is not a database.</summary>
    string? RefusalOf(ParticipantId participant, Credentials caller);

    /// <summary>Notifies the databases that this server has started to lead a tree.</summary>
    void Lead(string? tree, TransactionHost host, long epoch);

    /// <summary>Notifies the databases that this server no longer leads a tree.</summary>
    void Resign(string? tree, long epoch);

    /// <summary>Returns all databases, by name.</summary>
    /// <param name="server">This server.</param>
    DatabaseSummary[] Describe(int server);
}

/// <summary>Used if no database takes part in transactions.</summary>
internal sealed class NoDatabases : ITransactionDatabases
{
    public IParticipantResource? Find(ParticipantId participant) => null;

    public string? LogTreeOf(ParticipantId participant) => null;

    public string? RefusalOf(ParticipantId participant, Credentials caller) => null;

    public void Lead(string? tree, TransactionHost host, long epoch)
    {
    }

    public void Resign(string? tree, long epoch)
    {
    }

    public DatabaseSummary[] Describe(int server) => [];
}
