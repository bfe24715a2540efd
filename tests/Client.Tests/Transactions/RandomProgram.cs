using System.Data;
using System.Data.Common;
using System.Transactions;
using GrainKeeper.Client.Transactions;
using Microsoft.EntityFrameworkCore;
using Npgsql;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>
/// A careless program with one transaction over several databases. A seed selects its steps, and it ignores all errors.
/// </summary>
/// <param name="seed">The seed.</param>
/// <param name="databases">The databases. The first one has the table of <see cref="OrderContext"/>.</param>
/// <param name="nextRow">Returns an unused key.</param>
/// <param name="bystanders">Write at the same time through the same pools, and borrow closed connections.</param>
internal sealed class RandomProgram(
    int seed, IReadOnlyList<ContractDatabase> databases, Func<int> nextRow, Bystanders bystanders)
{
    private static readonly TransactionScopeOption?[] _options =
        [null, TransactionScopeOption.Suppress, TransactionScopeOption.RequiresNew];

    private readonly List<Task> _concurrent = [];
    private readonly Random _random = new(seed);
    private readonly List<string> _steps = [];
    private DbConnection[] _connections = [];
    private OrderContext? _context;
    private bool _hasTimeout;

    /// <summary>Each row that the program has tried to insert, and whether its statement succeeded.</summary>
    public List<(ContractDatabase Database, int Row, bool Succeeded)> Writes { get; } = [];

    /// <summary>The outcome that the program has received; null if it has received none.</summary>
    public bool? IsCommitted { get; private set; }

    /// <summary>Whether the program has made no mistake and met no failure, so that it must commit.</summary>
    public bool IsFaultless { get; private set; } = true;

    public override string ToString() => $"seed {seed}: {string.Join(", ", _steps)}; committed: {IsCommitted}";

    public async Task RunAsync(GrainKeeperClient client, bool usesScope, bool usesContext)
    {
        _connections = [.. databases.Select(d => d.Create(!usesScope || _random.Next(4) > 0))];
        _context = usesContext ? new OrderContext(string.Empty) : null;
        _context?.Database.SetDbConnection(_connections[0]);
        try
        {
            foreach (var connection in _connections.Where(_ => _random.Next(3) == 0))
            {
                await connection.OpenAsync();
            }

            // EF Core opens a closed connection for each step, which a scope refuses with this setting.
            IsFaultless = !usesContext || _connections[0].State == ConnectionState.Open
                || new NpgsqlConnectionStringBuilder(_connections[0].ConnectionString).Enlist;
            await (usesScope ? RunInScopeAsync(client) : RunWithBuilderAsync(client));
        }
        finally
        {
            await DisposeConnectionsAsync();
            await (_context?.DisposeAsync() ?? default);
            await Task.WhenAll(_concurrent);
        }
    }

    private async Task RunWithBuilderAsync(GrainKeeperClient client)
    {
        await using var transaction = await client.Transactions.BeginAsync();
        for (var i = 0; i < databases.Count; i++)
        {
            var local = await databases[i].EnlistAsync(transaction, _connections[i]);
            await (i == 0 && _context is not null ? _context.Database.UseTransactionAsync(local) : Task.CompletedTask);
        }

        await WorkAsync(
            client,
            () => FaultAsync("refused by the tree", () =>
                Task.FromResult(transaction.Tree("root", new TreeOperation.Check("/missing", 1)))));
        IsCommitted = false;
        switch (_random.Next(8))
        {
            case 0:
                await FaultAsync("no commit", () => Task.CompletedTask);
                break;
            case 1 or 2:
                using (var cancel = new CancellationTokenSource(_random.Next(4)))
                {
                    await FaultAsync("cancelled commit", () => CommitAsync(cancel.Token));
                }

                await (_random.Next(2) == 0 ? CommitAsync(default) : Task.CompletedTask);
                break;
            case 3:
                var index = _random.Next(databases.Count);
                await FaultAsync($"lent {index}", _connections[index].CloseAsync);
                await Task.WhenAll(
                    Bystanders.RunApartAsync(() => bystanders.WriteAsync(databases[index], _connections[index], null)),
                    CommitAsync(default));
                break;
            default:
                await CommitAsync(default);
                break;
        }

        await (_random.Next(2) == 0 ? DisposeConnectionsAsync() : Task.CompletedTask);

        async Task CommitAsync(CancellationToken token)
        {
            IsCommitted = null;
            var outcome = await transaction.TryCommitAsync(token);
            _steps.Add(outcome.ToString());
            IsCommitted = outcome is TransactionOutcome.InDoubt ? null : outcome is TransactionOutcome.Committed;
        }
    }

    private async Task RunInScopeAsync(GrainKeeperClient client)
    {
        try
        {
            using var scope = Scope(TimeSpan.FromMinutes(5));
            await EnlistAsync();
            await WorkAsync(client, NestAsync);
            await (_random.Next(2) == 0 ? DisposeConnectionsAsync() : Task.CompletedTask);
            IsCommitted = _random.Next(8) > 0;
            IsFaultless &= IsCommitted.Value;
            if (IsCommitted.Value)
            {
                scope.Complete();
            }
        }
        catch (TransactionAbortedException e)
        {
            _steps.Add(e.GetBaseException().Message);
            IsCommitted = false;
        }

        Task EnlistAsync() => client.Transactions.EnlistScopeAsync([.. _connections.Cast<NpgsqlConnection>()]);

        Task NestAsync() => _random.Next(4) switch
        {
            0 => TryAsync("inner scope", async () =>
            {
                using var inner = Scope(TimeSpan.FromMinutes(5));
                await EnlistAsync();
                await WriteAsync(_random.Next(databases.Count));
                inner.Complete();
            }),
            1 => FaultAsync("inner scope without Complete", () =>
            {
                Scope(TimeSpan.FromMinutes(5)).Dispose();
                return Task.CompletedTask;
            }),
            2 => FaultAsync("rollback on another thread", () => Task.Run(Transaction.Current!.Rollback)),
            _ => FaultAsync("timeout", async () =>
            {
                _hasTimeout = true;
                using var inner = Scope(TimeSpan.FromMilliseconds(_random.Next(1, 10)));
                while (Transaction.Current!.TransactionInformation.Status == TransactionStatus.Active)
                {
                    await WriteAsync(_random.Next(databases.Count));
                    await Task.Yield();
                }
            }),
        };
    }

    private static TransactionScope Scope(TimeSpan timeout) =>
        new(TransactionScopeOption.Required, timeout, TransactionScopeAsyncFlowOption.Enabled);

    private async Task WorkAsync(GrainKeeperClient client, Func<Task> stepOfTheWay)
    {
        for (var left = _random.Next(5); left > 0; left--)
        {
            var index = _random.Next(databases.Count);
            var (database, connection) = (databases[index], _connections[index]);
            var option = _options[_random.Next(_options.Length)];
            _concurrent.Add(Bystanders.RunApartAsync(async () =>
            {
                await using var own = database.Create(true);
                await bystanders.WriteAsync(database, own, option);
            }));
            await (_random.Next(20) switch
            {
                0 => FaultAsync($"failed statement {index}", () => RunAsync(connection, "SELECT * FROM missing")),
                1 => FaultAsync($"killed {index}", () => RunAsync(connection, database.Kill)),
                2 => FaultAsync($"closed {index}", connection.CloseAsync),
                3 => FaultAsync($"cancelled statement {index}", async () =>
                {
                    using var cancel = new CancellationTokenSource(_random.Next(10));
                    await RunAsync(connection, database.Sleep, cancel.Token);
                }),
                4 => FaultAsync("session ended", () => client.DisposeAsync().AsTask()),
                < 8 => stepOfTheWay(),
                < 10 when Transaction.Current is not null => FaultAsync($"lent {index}: '{option}'", async () =>
                {
                    await connection.CloseAsync();
                    await (option is not null
                        ? bystanders.WriteAsync(database, connection, option)
                        : Bystanders.RunApartAsync(() => bystanders.WriteAsync(database, connection, option)));
                }),
                < 12 when Transaction.Current is not null => UseRepositoryAsync(database),
                _ => WriteAsync(index),
            });
        }

        for (var index = 0; index < databases.Count; index++)
        {
            await WriteAsync(index);
        }
    }

    private async Task UseRepositoryAsync(ContractDatabase database)
    {
        await using var own = database.Create(true);
        var row = nextRow();
        var insert = $"INSERT INTO {database.Table} VALUES ({row})";
        Writes.Add((database, row, await TryAsync($"repository writes {row}", () => RunAsync(own, insert))));
        await (_random.Next(2) == 0 ? FaultAsync("duplicate", () => RunAsync(own, insert)) : Task.CompletedTask);
    }

    private async Task WriteAsync(int index)
    {
        var row = nextRow();
        var succeeded = await TryAsync($"write {row} to {index}", async () =>
        {
            if (index > 0 || _context is null)
            {
                await RunAsync(_connections[index], $"INSERT INTO {databases[index].Table} VALUES ({row})");
                return;
            }

            _context.ChangeTracker.Clear();
            _context.Add(new Order { Id = row });
            await _context.SaveChangesAsync();
        });
        Writes.Add((databases[index], row, succeeded));
    }

    private static async Task RunAsync(DbConnection connection, string statement, CancellationToken token = default)
    {
        if (connection.State != ConnectionState.Open)
        {
            await connection.CloseAsync();
            await connection.OpenAsync(token);
        }

        await using var command = connection.CreateCommand();
        command.CommandText = statement;
        await command.ExecuteNonQueryAsync(token);
    }

    private async Task DisposeConnectionsAsync()
    {
        _steps.Add("connections disposed of");
        foreach (var connection in _connections.OrderBy(_ => _random.Next()))
        {
            // A timeout uses the connection on another thread, and Npgsql may refuse to close it at that moment.
            await (_hasTimeout
                ? Eventually.Is(() => TryAsync("disposal", connection.CloseAsync), "the end of the abort")
                : Task.CompletedTask);
            await connection.DisposeAsync();
        }
    }

    private Task<bool> FaultAsync(string name, Func<Task> step)
    {
        IsFaultless = false;
        return TryAsync(name, step);
    }

    private async Task<bool> TryAsync(string name, Func<Task> step)
    {
        try
        {
            await step();
            _steps.Add(name);
            return true;
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            _steps.Add($"{name} ({e.GetType().Name})");
            return false;
        }
    }
}

/// <summary>A database of a <see cref="RandomProgram"/>.</summary>
/// <param name="Table">A table whose only column is its key, <c>id</c>.</param>
/// <param name="Create">Returns a closed connection; the argument is whether the driver enlists it by itself.</param>
/// <param name="EnlistAsync">Enlists a connection.</param>
/// <param name="Observer">Connections for the checks.</param>
/// <param name="Kill">A statement that ends its own session.</param>
/// <param name="Sleep">A statement that takes some time.</param>
/// <param name="CountUnfinishedAsync">Counts the open and prepared transactions.</param>
internal sealed record ContractDatabase(
    string Table,
    Func<bool, DbConnection> Create,
    Func<TransactionBuilder, DbConnection, Task<DbTransaction?>> EnlistAsync,
    DbDataSource Observer,
    string Kill,
    string Sleep,
    Func<Task<long>> CountUnfinishedAsync)
{
    public async Task<HashSet<int>> ReadRowsAsync()
    {
        await using var command = Observer.CreateCommand($"SELECT id FROM {Table}");
        await using var reader = await command.ExecuteReaderAsync();
        return [.. reader.Cast<IDataRecord>().Select(r => r.GetInt32(0))];
    }
}
