using System.Collections.Concurrent;
using System.Diagnostics;

namespace GrainKeeper.Samples.Messages;

/// <summary>Runs the service in another process, and collects its messages over all restarts.</summary>
internal sealed class ServiceProcess(string[] arguments) : IAsyncDisposable
{
    private Process? _process;
    private TaskCompletionSource<string> _address = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>The order of each message that was delivered.</summary>
    public ConcurrentQueue<string> Messages { get; } = [];

    /// <summary>Waits until the service listens.</summary>
    public Task<string> GetAddressAsync() => _address.Task.WaitAsync(TimeSpan.FromMinutes(2));

    public void Start()
    {
        var address = _address;
        _process = Process.Start(new ProcessStartInfo(Environment.ProcessPath!, arguments)
        {
            RedirectStandardInput = true,
            RedirectStandardOutput = true,
        })!;
        _process.OutputDataReceived += (_, line) =>
        {
            if (line.Data is null)
            {
                address.TrySetException(new InvalidOperationException("The service has not started."));
            }
            else if (line.Data.StartsWith(OrderPlaced.Prefix, StringComparison.Ordinal))
            {
                Messages.Enqueue(line.Data[OrderPlaced.Prefix.Length..]);
            }
            else if (line.Data.StartsWith("http://", StringComparison.Ordinal))
            {
                address.TrySetResult(line.Data);
            }
        };
        _process.BeginOutputReadLine();
    }

    public async Task KillAndStartAsync()
    {
        _address = new(TaskCreationOptions.RunContinuationsAsynchronously);
        await DisposeAsync();
        Start();
    }

    public async ValueTask DisposeAsync()
    {
        using var process = Interlocked.Exchange(ref _process, null);
        process?.Kill();
        await (process?.WaitForExitAsync() ?? Task.CompletedTask);
    }
}
