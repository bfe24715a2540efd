using System.Data;
using GrainKeeper.Client.Scheduling;

namespace GrainKeeper.Client.Transactions;

/// <summary>The connection that a branch has created, and the object through which its work uses it.</summary>
/// <param name="context">That object: the connection, or a context of EF Core.</param>
/// <param name="run">Enlists it.</param>
internal sealed class BranchConnection(IAsyncDisposable context, EnlistedRun run)
{
    private readonly TaskCompletionSource _ended = new();
    private int _isEnding;

    public IAsyncDisposable Context => context;

    public EnlistedRun Run => run;

    /// <summary>Is equal for connections of which one can stand in for the other. Read it before they open.</summary>
    public (Type Run, Type Context, string Settings) Source =>
        (run.GetType(), context.GetType(), run.Connection.ConnectionString);

    /// <summary>Opens the connection, and begins its transaction.</summary>
    public async Task EnlistAsync(TransactionBuilder branch, IsolationLevel isolation, CancellationToken token)
    {
        branch.AcceptsConnections = true;
        var enlistment = run.EnlistmentIn(branch, isolation) with
        {
            BranchEnd = _ended.Task,
            RefusesCommit = branch.Continues,
        };
        await run.EnlistAsync(enlistment, token).OnPool();
        branch.AcceptsConnections = false;
    }

    /// <summary>Runs a statement of the branch itself, between the calls of its work.</summary>
    public async Task ExecuteAsync(string statement)
    {
        var command = run.Connection.CreateCommand();
        await using var end = command.OnPool();
        (command.CommandText, command.Transaction) = (statement, run.Local);
        await command.ExecuteNonQueryAsync().OnPool();
    }

    /// <summary>Disposes of the connection, unless that has begun.</summary>
    public async Task EndAsync(bool hasCommitted)
    {
        if (Interlocked.Exchange(ref _isEnding, 1) == 1)
        {
            return;
        }

        try
        {
            await using var end = context.OnPool();
            await run.EndAsync(hasCommitted).OnPool();
        }
        finally
        {
            _ended.SetResult();
        }
    }
}
