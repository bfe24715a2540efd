using GrainKeeper.Client.Hosting;

namespace GrainKeeper.Samples.ElectedService;

/// <summary>Places one order for each occurrence, at any instance of the service.</summary>
internal sealed class StandingOrder(ScheduledOccurrence occurrence, HttpClient http, ILogger<StandingOrder> logger)
    : BackgroundService
{
    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        logger.LogInformation("Starting occurrence {Time:s}", occurrence.Time);
        using var response = await http.PostAsync(new Uri("http://orders/orders"), content: null, stoppingToken);
        var number = await response.EnsureSuccessStatusCode().Content.ReadAsStringAsync(stoppingToken);
        logger.LogInformation("Placed order {Number}", number);
    }
}
