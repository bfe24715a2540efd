using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Reads the log of a service that has <c>AddFakeLogging</c>.</summary>
internal static class ServiceLog
{
    /// <summary>Counts the messages that contain a text. Each includes that of its exception.</summary>
    public static int CountLogged(this JoiningService service, string part) =>
        service.App.Services.GetFakeLogCollector().GetSnapshot()
            .Count(line => $"{line.Message}: {line.Exception?.Message}".Contains(part, StringComparison.Ordinal));
}
