using GrainKeeper.Client.Hosting;
using GrainKeeper.Common.AtomicCommit.Programs;

namespace GrainKeeper.Client.Transactions;

/// <summary>How a transaction has begun, and how it ends. Each role refuses the steps that it cannot take.</summary>
internal abstract record BuilderRole
{
    private BuilderRole()
    {
    }

    /// <summary>The transaction that decides a branch. Null in the other roles.</summary>
    public CallToken? Caller => (this as Called)?.Token;

    /// <summary>Whether the program has declared that its work need not see the calls of its own service.</summary>
    public bool IsIndependent => this is Endpoint { SeesNoCalls: true } or Branch { SeesNoCalls: true };

    public static NotSupportedException LockWithBranches() => new(
        "a transaction across services cannot require a lock, because the next holder could read before the services "
        + "have applied the commit: lock rows in the databases instead");

    /// <summary>Throws unless the servers know the transaction.</summary>
    public void RequireServers()
    {
        if (this is Local)
        {
            throw new InvalidOperationException(
                $"this work commits only its own context or connection, because {TransactionSwitch.Key} is false: "
                + "remove that setting, and use a test server for nodes, locks, grains and further connections");
        }
    }

    /// <summary>Throws unless the program may add a tree, or a grain or database of the servers.</summary>
    public void AdmitParticipant(string name)
    {
        RequireServers();
        if (this is Called)
        {
            throw new NotSupportedException(
                $"the branch of a called service cannot have the participant {name}: add nodes, and the servers' "
                + "grains and databases, to the transaction of the outermost caller");
        }
    }

    /// <summary>Throws unless the program may enlist a resource in the transaction with an id.</summary>
    public void AdmitResource(ITransactionResource resource, string id)
    {
        if (this is Resumed)
        {
            throw new InvalidOperationException(
                $"transaction {id} was continued with a ticket, and may have committed without this connection: begin "
                + "another one");
        }

        if (this is Called && resource is IConnectionResource { IsBranch: false })
        {
            throw new NotSupportedException(
                $"a branch outlives its request, so it must own its connection to {resource.Name}: join the "
                + "transaction once for each database, with its data source");
        }
    }

    /// <summary>Throws unless the program may commit.</summary>
    public void AdmitCommit()
    {
        if (this is Called)
        {
            throw new InvalidOperationException("only the caller commits a branch: return from the work instead");
        }
    }

    /// <summary>Of <c>BeginAsync</c>, <c>RunAsync</c> or a <c>TransactionScope</c>.</summary>
    public sealed record Outermost : BuilderRole
    {
        public static Outermost Instance { get; } = new();
    }

    /// <summary>Of a <see cref="LocalWork"/>.</summary>
    public sealed record Local : BuilderRole;

    /// <summary>Continued with a ticket. Another process may have committed it.</summary>
    public sealed record Resumed : BuilderRole;

    /// <summary>Of an endpoint with <see cref="BranchOptions.Begins"/>.</summary>
    /// <param name="SeesNoCalls">See <see cref="IsIndependent"/>.</param>
    public sealed record Endpoint(bool SeesNoCalls) : BuilderRole;

    /// <summary>The part of a called service.</summary>
    public abstract record Called : BuilderRole
    {
        public required CallToken Token { get; init; }

        /// <summary>The request that has begun it, if its transport describes that.</summary>
        public CallRequest? Request { get; init; }
    }

    /// <summary>Serves one call.</summary>
    /// <param name="SeesNoCalls">See <see cref="IsIndependent"/>.</param>
    public sealed record Branch(bool SeesNoCalls) : Called;

    /// <summary>Serves all calls of one caller. See <see cref="BranchOptions.Continues"/>.</summary>
    public sealed record Open : Called;
}
