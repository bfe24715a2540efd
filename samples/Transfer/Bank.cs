using System.Globalization;
using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;

namespace GrainKeeper.Samples.Transfer;

/// <summary>
/// Accounts in several trees, each with its own leader and log. A transfer between two trees is one transaction: it changes both balances or none. It checks the versions that were read, so a concurrent change of a
/// balance aborts it.
/// </summary>
internal sealed class Bank(ConnectString servers, string? credentials) : IAsyncDisposable
{
    private const int MaxAttempts = 20;
    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(10);
    private readonly Dictionary<string, GrainKeeperClient> _clients = new(StringComparer.Ordinal);

    /// <summary>Opens an account. Creates its tree if it is missing, which requires the administrator's credentials.</summary>
    public async Task OpenAsync(Account account, long amount)
    {
        var trees = new TreeDirectory(await ClientAsync("root"));
        if (!(await trees.ListAsync()).Contains(account.Tree))
        {
            await trees.CreateAsync(account.Tree);
        }

        await (await ClientAsync(account.Tree)).CreateAsync(account.Path, Bytes(amount));
    }

    /// <summary>Returns the balance of an account.</summary>
    public async Task<long> BalanceAsync(Account account) => (await ReadAsync(account)).Balance;

    /// <summary>Transfers money.</summary>
    /// <returns>The result, as text for the user.</returns>
    public async Task<string> MoveAsync(Account from, Account to, long amount)
    {
        for (var tries = 1; tries <= MaxAttempts; tries++)
        {
            var (source, target) = (await ReadAsync(from), await ReadAsync(to));
            if (source.Balance < amount)
            {
                return $"{from} has {source.Balance}, less than {amount}";
            }

            var transaction = await (await ClientAsync("root")).Transactions.BeginAsync(
                new TransactionSettings { Protocol = CommitProtocols.PaxosCommit });

            // If this process fails, another one can continue with the transaction's ticket: see Transactions.Continue. A real bank would store the ticket.
            transaction
                .Tree(from.Tree, new TreeOperation.SetData(from.Path, Bytes(source.Balance - amount), source.Version))
                .Tree(to.Tree, new TreeOperation.SetData(to.Path, Bytes(target.Balance + amount), target.Version));
            var outcome = await transaction.TryCommitAsync();
            if (outcome is TransactionOutcome.InDoubt)
            {
                // There was no outcome within the timeout. A transaction runs at most once under its id, so it is safe to submit it again.
                outcome = await transaction.TryCommitAsync();
            }

            switch (outcome)
            {
                case TransactionOutcome.Committed:
                    return $"{outcome.Id}: moved {amount} from {from} to {to}";
                case TransactionOutcome.InDoubt doubt:
                    return $"{outcome.Id}: in doubt, {doubt.Reason}; ask later: gk tx show {outcome.Id}";
                default:
                    // The transaction was aborted, and nothing has changed: a concurrent transfer came first, or a server failed before all participants had
                    // voted. The balances that were read may also have been stale, because trees apply a decision shortly after it is reported.
                    await Task.Delay(Pause * tries);
                    break;
            }
        }

        return $"{from} and {to} change too often: nothing was moved in {MaxAttempts} tries";
    }

    public async ValueTask DisposeAsync()
    {
        foreach (var client in _clients.Values)
        {
            await client.DisposeAsync();
        }
    }

    private async Task<(long Balance, int Version)> ReadAsync(Account account)
    {
        try
        {
            var client = await ClientAsync(account.Tree);
            await client.SyncAsync(account.Path);
            var node = await client.GetDataAsync(account.Path);
            return (long.Parse(Encoding.UTF8.GetString(node.Data.Span), CultureInfo.InvariantCulture), node.Stat.Version);
        }
        catch (NoNodeException)
        {
            throw new InvalidOperationException($"account {account} does not exist: open it first");
        }
    }

    private async Task<GrainKeeperClient> ClientAsync(string tree)
    {
        if (!_clients.TryGetValue(tree, out var client))
        {
            client = await GrainKeeperClient.ConnectAsync(new GrainKeeperClientOptions
            {
                Servers = servers,
                Tree = tree,
                Credentials = credentials is { Length: > 0 } ? [ClientCredentials.Parse(credentials)] : [],
            });
            _clients.Add(tree, client);
        }

        return client;
    }

    private static byte[] Bytes(long amount) => Encoding.UTF8.GetBytes(amount.ToString(CultureInfo.InvariantCulture));
}
