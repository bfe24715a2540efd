using Orleans.Storage;

namespace GrainKeeper.Orleans.Tests;

/// <summary>See <see cref="IAccountGrain"/>.</summary>
/// <remarks>The default placement follows the load, and on a busy machine may choose only one silo.</remarks>
[global::Orleans.Placement.RandomPlacement]
public sealed class AccountGrain([PersistentState("account")] IPersistentState<Account> account, ILocalSiloDetails silo) : Grain, IAccountGrain, IRemindable
{
    private long _token;

    /// <summary>Ends the suspension of activations in this process.</summary>
    public static TaskCompletionSource Resumed { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

    public override Task OnActivateAsync(CancellationToken cancellationToken)
    {
        _token = this.GetFencingToken();
        return Task.CompletedTask;
    }

    public async Task<int> AddAsync(int amount)
    {
        if (amount != 0)
        {
            account.State.Balance += amount;
            await account.WriteStateAsync();
        }

        return account.State.Balance;
    }

    public async Task AddWhenResumedAsync(int amount)
    {
        await Resumed.Task;
        await AddAsync(amount);
    }

    public async Task AddUntilRefusedAsync()
    {
        await System.Console.Out.WriteLineAsync("adding");
        while (true)
        {
            try
            {
                // After a lost session the state is read again, so this activation has the newest ETag.
                await account.ReadStateAsync();
                while (true)
                {
                    await AddAsync(1);
                }
            }
            catch (InconsistentStateException e)
            {
                await System.Console.Out.WriteLineAsync($"refused: {e.Message}");
                return;
            }
            catch (OrleansException e)
            {
                await System.Console.Out.WriteLineAsync(e.Message);
            }
        }
    }

    public Task<long> FencingTokenAsync() => Task.FromResult(_token);

    public Task RemindAsync() => this.RegisterOrUpdateReminder("reminder", TimeSpan.Zero, TimeSpan.FromSeconds(1));

    public Task<int> RemindersAsync() => Task.FromResult(account.State.Reminders);

    public Task<string> WhereAsync() => Task.FromResult(silo.Name);

    public async Task ReceiveReminder(string reminderName, TickStatus status)
    {
        account.State.Reminders++;
        await account.WriteStateAsync();
    }
}
