using System.Runtime.InteropServices;
using GrainKeeper.Platform.Native;

namespace GrainKeeper.Silo.Hosting;

/// <summary>
/// Stops the host gracefully on SIGTERM, SIGQUIT, Ctrl-C and when its terminal is closed. A second signal does not force the stop, because
/// the shutdown has a time limit anyway.
/// </summary>
/// <param name="lifetime">The lifetime of the host.</param>
/// <param name="isSupervised">Whether a parent process controls the stop. The server then ignores the terminal's signals, because the terminal sends
/// them to all processes of the group, including the parent.</param>
internal sealed class SignalLifetime(IHostApplicationLifetime lifetime, bool isSupervised) : IHostLifetime, IDisposable
{
    /// <summary>
    /// SIGXFSZ: a file has reached its size limit. The write fails as well, and the server then stops with a message that states the
    /// reason.
    /// </summary>
    private const PosixSignal FileTooLarge = (PosixSignal)25;

    private readonly List<PosixSignalRegistration> _registrations = [];

    /// <summary>Whether a signal has requested the stop.</summary>
    public bool IsSignalled { get; private set; }

    public Task WaitForStartAsync(CancellationToken cancellationToken)
    {
        _registrations.Add(PosixSignalRegistration.Create(PosixSignal.SIGTERM, Stop));
        _registrations.Add(PosixSignalRegistration.Create(PosixSignal.SIGQUIT, Stop));
        _registrations.Add(PosixSignalRegistration.Create(PosixSignal.SIGINT, isSupervised ? Ignore : Stop));
        if (CurrentPlatform.IsUnix)
        {
            // Has no effect on a process that nohup has started: it continues to ignore the signal.
            _registrations.Add(PosixSignalRegistration.Create(PosixSignal.SIGHUP, isSupervised ? Ignore : Stop));
            _registrations.Add(PosixSignalRegistration.Create(FileTooLarge, Ignore));
        }

        return Task.CompletedTask;
    }

    public Task StopAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public void Dispose()
    {
        foreach (var registration in _registrations)
        {
            registration.Dispose();
        }
    }

    private static void Ignore(PosixSignalContext context) => context.Cancel = true;

    private void Stop(PosixSignalContext context)
    {
        context.Cancel = true;
        IsSignalled = true;
        lifetime.StopApplication();
    }
}
