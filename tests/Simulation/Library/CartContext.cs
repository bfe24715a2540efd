using System.Data;
using GrainKeeper.Client.Transactions;

namespace GrainKeeper.Simulation.Library;

/// <summary>Stands for an endpoint's context of EF Core: it gets its connection from its work's transaction.</summary>
internal sealed class CartContext : INamedContext
{
    private IsolationLevel _isolation;

    public Type Type => typeof(CartContext);

    public bool IsOfEndpoint => true;

    public AmbientWork Work { get; private set; } = null!;

    public TransactionBuilder Transaction => Work.Transaction!;

    /// <summary>Returns the session of the transaction, which an earlier call may have begun.</summary>
    public async Task<CartSession> OpenAsync(Func<CartConnection> connect, CancellationToken token)
    {
        var owned = Transaction.Connections;
        if (owned.All is [])
        {
            var created = connect();
            await owned.AddAsync(new(created, created.CreateRun()), _isolation, token);
        }

        try
        {
            owned.Use(owned.All[0], _isolation);
        }
        catch (Exception e)
        {
            throw Work.Refuse(e);
        }

        return ((CartConnection)owned.All[0].Context).Session;
    }

    public string? FindObstacle() => null;

    public void Join(AmbientWork work, IsolationLevel isolation)
    {
        (Work, _isolation) = (work, isolation);
        work.Add(this);
    }

    public Task LeaveAsync(Task work) => Task.CompletedTask;

    public void Clear()
    {
    }
}
